//! Driver: the members of etcd, which of them is asked, and the token that they want.
//!
//! A transport is prepared and replaced as a whole. A request keeps the one with which it began.

use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use reqwest::header::HeaderValue;
use secrecy::{ExposeSecret, SecretString};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use vip_base::lock::lock;

use super::error::{Cause, ENDING, Error};
use super::member::{BuildError, Member, Reply, decode};
use super::wire;
use crate::access::Access;
use crate::clusters::Clusters;
use crate::deadline::Deadline;

/// How long a member may be silent before the next one is asked, too. The member of a dead leader's host must not hold up the
/// takeover. One that answers other requests is only busy: asking all members would add to their load just then.
const HEAD_START: Duration = Duration::from_millis(50);

/// How long it may take to get a token. etcd needs up to 0.4 s to check a password, on an idle machine.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A request for a token, and later its result. It is `None` if etcd wants none.
type Login = Shared<BoxFuture<'static, Result<Option<HeaderValue>, Error>>>;

/// Which members get a call.
#[derive(Clone, Copy)]
pub(super) enum Route {
    /// Any number of them, beginning with the preferred one.
    Any,
    /// Only one: if a second one refused a change, that would not show that the first has not carried it out.
    Once,
}

/// An [`Access`] that is ready for use. Clones share connections, the token and the choice of the member.
#[derive(Clone)]
pub struct Transport(Arc<Inner>);

struct Inner {
    members: Vec<Member>,
    clusters: Arc<Clusters>,
    /// The member that has last been the first to answer.
    preferred: AtomicUsize,
    /// `user:password`.
    user: Option<SecretString>,
    login: Mutex<Option<Login>>,
}

impl Transport {
    /// Prepares everything without connecting. May read the system's trust store.
    ///
    /// # Errors
    /// When the certificates or an endpoint cannot be used.
    pub fn prepare(access: &Access) -> Result<Self, BuildError> {
        if access.endpoints.is_empty() {
            return Err(BuildError::NoEndpoint);
        }
        let members = access.endpoints.iter().enumerate();
        let members = members.map(|(number, endpoint)| Member::new(endpoint, &access.tls, number));
        let members: Vec<_> = members.collect::<Result<_, _>>()?;
        Ok(Self(Arc::new(Inner {
            clusters: Clusters::new(members.iter().map(|it| it.label.clone())),
            members,
            preferred: AtomicUsize::new(0),
            user: access.http_auth.clone(),
            login: Mutex::default(),
        })))
    }

    /// Keeps to the cluster of the transport that this one replaces.
    pub(super) fn inherit(&self, last: &Self) {
        self.0.clusters.inherit(&last.0.clusters);
    }

    pub(super) fn members(&self) -> &[Member] {
        &self.0.members
    }

    /// Returns which member is asked first. It changes when that one is slow or fails.
    fn preferred(&self) -> usize {
        self.0.preferred.load(Ordering::Relaxed)
    }

    /// Returns all members with their numbers, beginning with the preferred one.
    fn in_order(&self) -> impl ExactSizeIterator<Item = (usize, &Member)> {
        let (members, first) = (self.members(), self.preferred());
        let numbers = (0..members.len()).map(move |turn| (first + turn) % members.len());
        numbers.map(move |number| (number, &members[number]))
    }

    fn prefer(&self, number: usize) {
        self.0.preferred.store(number, Ordering::Relaxed);
    }

    pub(super) async fn route(
        &self,
        route: Route,
        method: &str,
        body: &[u8],
        deadline: Deadline,
    ) -> Result<Reply, Error> {
        let call = |member| async move {
            let reply = self.call(member, method, body).await?;
            if method == wire::TXN {
                *lock(&member.answered_at) = Some(Instant::now());
            }
            Ok(reply)
        };
        match route {
            Route::Any => self.ask(deadline, call).await,
            Route::Once => {
                self.prefer_one_that_answers(deadline).await;
                self.send(deadline, call).await
            }
        }
    }

    /// Finds a member for a change, which cannot go on to a second one. Changes are most urgent just after a host has died, and
    /// its member with it. A member answers an empty transaction by itself, without its disk or the others.
    async fn prefer_one_that_answers(&self, deadline: Deadline) {
        let members = self.members();
        if members.len() == 1 || is_busy(&members[self.preferred()]) {
            return;
        }
        let turns = u32::try_from(members.len() + 1).unwrap_or(u32::MAX);
        let deadline = Deadline::within((HEAD_START * turns).min(deadline.left() / 2));
        let nothing = wire::frames([&wire::Txn::default()]);
        // If all are slow, the preferred one is as good as any.
        let _ = self
            .ask(deadline, |it| self.call(it, wire::TXN, &nothing))
            .await;
    }

    /// Asks what may be asked twice: one member after the other, without waiting for those before. The first answer counts.
    /// The one that gave it is preferred from then on.
    async fn ask<'a, T, F: Future<Output = Result<T, Error>>>(
        &'a self,
        deadline: Deadline,
        ask: impl Fn(&'a Member) -> F,
    ) -> Result<T, Error> {
        let mut unasked = self.in_order();
        let (mut under_way, mut failed) = (FuturesUnordered::new(), Vec::new());
        let mut last = None;
        loop {
            if let Some((number, member)) = unasked.next() {
                let was_first = last.replace(member).is_none();
                under_way.push(ask(member).map(move |result| (number, was_first, result)));
            }
            tokio::select! {
                biased;
                answered = under_way.next() => match answered {
                    Some((number, _, Err(error))) if error.is_of_member() => failed.push((number, error)),
                    Some((number, was_first, result)) => {
                        if !was_first {
                            self.prefer(number);
                        }
                        return result;
                    }
                    None => return Err(self.unanswered(&failed, None)),
                },
                () = sleep_until(deadline.at) => return Err(self.unanswered(&failed, Some(deadline))),
                () = silence_of(last), if unasked.len() > 0 => {}
            }
        }
    }

    /// Sends what must be sent only once: to the first member that can be reached.
    async fn send<'a, T, F: Future<Output = Result<T, Error>>>(
        &'a self,
        deadline: Deadline,
        send: impl Fn(&'a Member) -> F,
    ) -> Result<T, Error> {
        let mut failed = Vec::new();
        for (number, member) in self.in_order() {
            let error = match timeout_at(deadline.at, send(member)).await {
                Ok(Err(error)) if error.is_of_member() => error,
                Ok(result) => return result,
                Err(_) => Error::new(Cause::Unanswered, silence(deadline)),
            };
            let was_sent = error.cause != Cause::Unreached;
            // The next member may be dead. So this one stays preferred if it is only busy, or if the call had no time left.
            if !was_sent || deadline.given >= HEAD_START && !is_busy(member) {
                self.prefer((number + 1) % self.members().len());
            }
            failed.push((number, error));
            if was_sent {
                break;
            }
        }
        Err(self.unanswered(&failed, None))
    }

    /// Says what the members have failed with, and that the others were silent until the deadline, if that is given.
    fn unanswered(&self, failed: &[(usize, Error)], deadline: Option<Deadline>) -> Error {
        let mut reasons: Vec<(String, Vec<&str>)> = Vec::new();
        for (number, member) in self.members().iter().enumerate() {
            let error = failed.iter().find(|(which, _)| *which == number);
            let why = error.map(|(_, error)| error.why.clone());
            let Some(why) = why.or(deadline.map(silence)) else {
                continue;
            };
            match reasons.iter_mut().find(|(known, _)| *known == why) {
                Some((_, labels)) => labels.push(&member.label),
                None => reasons.push((why, vec![&member.label])),
            }
        }
        let reasons = reasons.iter();
        let reasons = reasons.map(|(why, labels)| format!("etcd at {}: {why}", labels.join(", ")));
        Error::new(Cause::Unanswered, Vec::from_iter(reasons).join("; "))
    }

    /// Makes a call to one member. If the token is old, gets another one and calls again: etcd has carried nothing out then.
    pub(super) async fn call(
        &self,
        member: &Member,
        method: &str,
        body: &[u8],
    ) -> Result<Reply, Error> {
        let clusters = &self.0.clusters;
        clusters.ask(|number| self.clone().ask_for_cluster(number).boxed());
        clusters.first_answers(member.number).await;
        if let Some(why) = clusters.refusal(member.number) {
            return Err(Error::new(Cause::Unreached, why));
        }
        let call = |token| member.call(method, body.to_vec(), token, clusters);
        let needs_token = method != wire::AUTHENTICATE;
        let Some(login) = needs_token.then(|| self.login(None)).flatten() else {
            return call(None).await;
        };
        let token = match login.clone().await {
            Ok(token) => token,
            Err(error) => {
                lock(&self.0.login).take_if(|last| last.ptr_eq(&login));
                return Err(error);
            }
        };
        // Without a token, etcd takes the common name of the client certificate for the user.
        let is_old =
            |error: &Error| error.lacks_token() || error.cause == Cause::Denied && token.is_none();
        match call(token.clone()).await {
            Err(error) if is_old(&error) => match self.login(Some(&login)) {
                Some(login) => call(login.await?).await,
                None => Err(error),
            },
            result => result,
        }
    }

    /// Has a member name its cluster, unless it is in use: every answer does that. A watch needs no majority, and even its
    /// refusal names the cluster. So no token is needed, which would be that of one cluster only.
    async fn ask_for_cluster(self, number: usize) {
        let (member, clusters) = (&self.members()[number], &self.0.clusters);
        if !clusters.is_ours(number) {
            let create = Some(wire::Range::key("vip-elector"));
            let body = wire::frames([&wire::Watch { create }]);
            let _ = member.call(wire::WATCH, body, None, clusters).await;
        }
    }

    /// Returns the newest login, or begins one if there is none but `old`. Returns `None` if there is no user.
    fn login(&self, old: Option<&Login>) -> Option<Login> {
        let user = self.0.user.as_ref()?.expose_secret();
        let mut last = lock(&self.0.login);
        last.take_if(|last| old.is_some_and(|old| old.ptr_eq(last)));
        let login = last.get_or_insert_with(|| {
            let (name, password) = user.split_once(':').unwrap_or((user, ""));
            let (name, password) = (name.to_owned(), password.to_owned());
            let body = wire::frames([&wire::Authenticate { name, password }]);
            // In a task of its own, because it may take longer than the call that needs it waits.
            let task = tokio::spawn(self.clone().authenticate(body));
            let ended = |_| Err(Error::new(Cause::NoLogin, ENDING));
            task.map(move |done| done.unwrap_or_else(ended))
                .boxed()
                .shared()
        });
        Some(login.clone())
    }

    fn authenticate(self, body: Vec<u8>) -> BoxFuture<'static, Result<Option<HeaderValue>, Error>> {
        async move { self.ask_for_token(&body).await }.boxed()
    }

    async fn ask_for_token(&self, body: &[u8]) -> Result<Option<HeaderValue>, Error> {
        let deadline = Deadline::within(LOGIN_TIMEOUT);
        let reply = self
            .route(Route::Any, wire::AUTHENTICATE, body, deadline)
            .await;
        let unusable = |_| Error::new(Cause::Denied, "etcd's token is no text");
        match reply.and_then(|reply| decode(&reply.first)) {
            Ok(wire::Token { token }) => {
                let mut token = HeaderValue::try_from(token).map_err(unusable)?;
                token.set_sensitive(true);
                Ok(Some(token))
            }
            Err(error) if error.cause == Cause::NoUsers => Ok(None),
            Err(error) if error.is_of_member() => Err(Error::new(Cause::NoLogin, error.why)),
            Err(error) => Err(error),
        }
    }
}

/// Returns whether a member has answered a transaction within the head start.
fn is_busy(member: &Member) -> bool {
    lock(&member.answered_at).is_some_and(|at| at.elapsed() < HEAD_START)
}

/// Waits until a member that was just asked has answered nothing for the head start.
async fn silence_of(member: Option<&Member>) {
    sleep(HEAD_START).await;
    let silent_at = || Some((*lock(&member?.answered_at))? + HEAD_START);
    while let Some(at) = silent_at().filter(|at| *at > Instant::now()) {
        sleep_until(at).await;
    }
}

fn silence(deadline: Deadline) -> String {
    format!("no answer within {} ms", deadline.given.as_millis())
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;
    use crate::access::Endpoint;

    /// Nothing connects to them.
    fn three_members() -> Transport {
        let url = |port| format!("http://127.0.0.1:{port}").parse().unwrap();
        let endpoints = (1..=3).map(|port| Endpoint::Http(url(port)));
        Transport::prepare(&Access::plain(endpoints.collect())).unwrap()
    }

    /// Sends to members of which the first fails so, or is silent. Returns the last digit of the port of the one that answers.
    async fn past_first(is_change: bool, first: Option<Cause>) -> Option<char> {
        let (transport, deadline) = (three_members(), Deadline::within(Duration::from_secs(2)));
        let call = |member: &Member| {
            let digit = member.label.chars().last().unwrap();
            async move {
                match (digit, first) {
                    ('1', Some(cause)) => Err(Error::new(cause, "no")),
                    ('1', None) => pending().await,
                    (_, _) => Ok(digit),
                }
            }
        };
        let answer = match is_change {
            true => transport.send(deadline, call).await,
            false => transport.ask(deadline, call).await,
        };
        let is_passed_over = first != Some(Cause::Denied);
        assert_eq!(transport.preferred(), usize::from(is_passed_over));
        answer.ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_that_may_have_arrived_is_not_sent_again() {
        assert_eq!(past_first(true, Some(Cause::Unreached)).await, Some('2'));
        for first in [Some(Cause::Unanswered), Some(Cause::Denied), None] {
            assert_eq!(past_first(true, first).await, None, "{first:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_goes_on_to_the_next_member_unless_it_is_refused() {
        for first in [Some(Cause::Unreached), Some(Cause::Unanswered), None] {
            assert_eq!(past_first(false, first).await, Some('2'), "{first:?}");
        }
        assert_eq!(past_first(false, Some(Cause::Denied)).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_without_time_says_nothing_about_its_member() {
        let transport = three_members();
        let sent = transport.send(Deadline::within(Duration::ZERO), |_| {
            pending::<Result<(), Error>>()
        });
        assert!(sent.await.is_err());
        assert_eq!(transport.preferred(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_answers_others_is_not_passed_over() {
        for (busy_for, expected) in [(10, '1'), (3, '2')] {
            let (transport, deadline) = (three_members(), Deadline::within(Duration::from_secs(2)));
            let call = async |member: &Member| {
                let digit = member.label.chars().last().unwrap();
                for turn in (0..10).filter(|_| digit == '1') {
                    sleep(HEAD_START / 2).await;
                    if turn < busy_for {
                        *lock(&member.answered_at) = Some(Instant::now());
                    }
                }
                Ok(digit)
            };
            assert_eq!(transport.ask(deadline, call).await.ok(), Some(expected));
        }
    }
}
