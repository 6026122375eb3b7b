//! Driver: chooses which etcd members get a request, and adds the auth token.
//!
//! A transport is built and replaced as a whole. A request keeps using the transport with which it
//! began.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use reqwest::header::HeaderValue;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use vip_base::lock::lock;

use super::error::{Error, ErrorKind, SHUTTING_DOWN};
use super::hedging::{self, MIN_HEDGE_DELAY, is_busy, silence_of};
use super::login::{Authenticate, Login};
use super::member::{BuildError, Member, NOTHING, Reply};
use super::wire;
use crate::access::Access;
use crate::clusters::Clusters;
use crate::deadline::Deadline;
use crate::explanation::{self, Explanation};
use crate::pool::Connections;
use crate::renewal::{Renewable, Renewal};
use crate::tls::{Certificates, Server};

/// The timeout of a login. It is also how long a read may continue in the background, counted from
/// when its caller stops waiting for it.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(5);

/// How many etcd members a call may be sent to.
#[derive(Clone, Copy)]
pub(super) enum Route {
    /// Any number of members, beginning with the preferred one. For idempotent calls.
    Any,
    /// At most one member, for writes. Resending a write would make its outcome ambiguous: the
    /// second member could reject it because the first has already applied it.
    Once,
}

/// An [`Access`] that is ready for use. Clones share connections, the token and the choice of the member.
#[derive(Clone)]
pub struct Transport(Arc<Inner>);

struct Inner {
    members: Vec<Member>,
    clusters: Arc<Clusters>,
    /// The index of the member that is tried first, normally the one that last responded fastest.
    preferred: AtomicUsize,
    /// The login state; `None` if no etcd user is configured.
    login: Option<Login>,
}

impl Transport {
    /// Prepares the endpoints without connecting. May read the system's trust store.
    ///
    /// `renewal` reloads certificates and passwords while the process runs.
    ///
    /// # Errors
    /// When the certificates or an endpoint cannot be used.
    pub fn new(access: &Access, renewal: &Renewal) -> Result<Self, BuildError> {
        if access.endpoints.is_empty() {
            return Err(BuildError::NoEndpoint);
        }
        let certificates = Certificates::if_needed(
            Server::Etcd,
            &access.endpoints,
            &access.tls,
            renewal.tls.clone(),
        )
        .map_err(BuildError::Certificates)?;
        let members = access.endpoints.iter().enumerate();
        let members = members.map(|(number, endpoint)| {
            Member::new(endpoint, &access.tls, certificates.as_ref(), number)
        });
        let members: Vec<_> = members.collect::<Result<_, _>>()?;
        Ok(Self(Arc::new(Inner {
            clusters: Clusters::new(members.iter().map(|member| member.label.clone())),
            members,
            preferred: AtomicUsize::new(0),
            login: access
                .http_auth
                .as_ref()
                .map(|user| Login::new(Renewable::login(user, renewal))),
        })))
    }

    /// Makes this transport switch to a new etcd cluster once most endpoints report it, as after a
    /// reinstallation. This is safe only for a client that takes no lock.
    pub fn follow_majority(&self) {
        self.0.clusters.follow_majority();
    }

    /// Carries over the choice of trusted cluster from `last`, the transport being replaced.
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
        let numbers = (0..members.len()).map(move |offset| (first + offset) % members.len());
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
            let sent = Instant::now();
            let reply = self.call_on(route, member, method, body).await?;
            hedging::record_answer(member, sent.elapsed());
            if method == wire::TXN {
                *lock(&member.answered_at) = Some(Instant::now());
            }
            Ok(reply)
        };
        match route {
            Route::Any => {
                let hedge_delay = hedging::of(&self.members()[self.preferred()]);
                self.send_hedged(deadline, hedge_delay, call).await
            }
            Route::Once => {
                self.prefer_one_that_answers(deadline).await;
                self.send(deadline, call).await
            }
        }
    }

    /// Pings the etcd members, and makes one that responds the first choice for the next request.
    ///
    /// This runs before a write, because a write that gets no response cannot be retried on another
    /// member. It matters most in a failover, when the dead leader's host may also have run an etcd
    /// member.
    async fn prefer_one_that_answers(&self, deadline: Deadline) {
        let members = self.members();
        if members.len() == 1 || is_busy(&members[self.preferred()]) {
            return;
        }
        let attempts = u32::try_from(members.len() + 1).unwrap_or(u32::MAX);
        let deadline = Deadline::within((MIN_HEDGE_DELAY * attempts).min(deadline.left() / 2));
        // Ignore the result. If no member answers the ping in time, there is no better choice than
        // the member that is already first in line.
        let _ = self
            .send_hedged(deadline, MIN_HEDGE_DELAY, |member| {
                self.call(member, wire::TXN, NOTHING)
            })
            .await;
    }

    /// Sends an idempotent request with hedging: tries a further member after each `hedge_delay`,
    /// without cancelling the earlier attempts. Returns the first response, whose member becomes
    /// the preferred one.
    async fn send_hedged<'a, T, F: Future<Output = Result<T, Error>>>(
        &'a self,
        deadline: Deadline,
        hedge_delay: Duration,
        send_to: impl Fn(&'a Member) -> F,
    ) -> Result<T, Error> {
        let mut untried = self.in_order();
        let (mut in_flight, mut failed) = (FuturesUnordered::new(), Vec::new());
        let mut last = None;
        loop {
            if let Some((number, member)) = untried.next() {
                let was_first = last.replace(member).is_none();
                in_flight.push(send_to(member).map(move |result| (number, was_first, result)));
            }
            tokio::select! {
                biased;
                answered = in_flight.next() => match answered {
                    Some((number, _, Err(error))) if error.is_of_member() => failed.push((number, error)),
                    Some((number, was_first, result)) => {
                        if !was_first {
                            self.prefer(number);
                        }
                        return result;
                    }
                    None => return Err(self.unanswered(&failed, None)),
                },
                () = sleep_until(deadline.at) => {
                    // The call has timed out. Normally it is also sent to a second member after
                    // `hedge_delay`. But if that delay is longer than the timeout, only the
                    // preferred member was tried, and it may be dead. Prefer the next member from
                    // now on, or every later call would fail in the same way.
                    if let Some((next, _)) = untried.next().filter(|_| hedge_delay >= deadline.original_timeout.max(MIN_HEDGE_DELAY * 2)) {
                        self.prefer(next);
                    }
                    return Err(self.unanswered(&failed, Some(deadline)));
                }
                () = silence_of(last, hedge_delay), if untried.len() > 0 => {}
            }
        }
    }

    /// Sends a non-idempotent request to the first member that accepts a connection, and to no
    /// other.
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
                Err(_) => Error::new(ErrorKind::Unanswered, silence(deadline)),
            };
            let was_sent = error.kind != ErrorKind::Unreached;
            // Make the next member the first choice for later calls, if this one was unreachable or
            // seems dead. It does not count as dead if it is answering other requests, or if the
            // timeout was too short to tell. Switching needlessly is risky, because the next member
            // may be dead.
            if !was_sent || deadline.original_timeout >= MIN_HEDGE_DELAY && !is_busy(member) {
                self.prefer((number + 1) % self.members().len());
            }
            failed.push((number, error));
            if was_sent {
                break;
            }
        }
        Err(self.unanswered(&failed, None))
    }

    /// Combines the members' errors into one. If `deadline` is given, members without an error are
    /// reported as having timed out.
    fn unanswered(&self, failed: &[(usize, Error)], deadline: Option<Deadline>) -> Error {
        let mut reasons: Vec<(Explanation, Vec<&str>)> = Vec::new();
        for (number, member) in self.members().iter().enumerate() {
            let error = failed.iter().find(|(which, _)| *which == number);
            let why = error.map(|(_, error)| error.why.clone());
            let Some(why) = why.or(deadline.map(silence).map(Explanation::from)) else {
                continue;
            };
            match reasons.iter_mut().find(|(known, _)| *known == why) {
                Some((_, labels)) => labels.push(&member.label),
                None => reasons.push((why, vec![&member.label])),
            }
        }
        let reasons = reasons.iter();
        let reasons = reasons
            .map(|(why, labels)| why.map(|why| format!("etcd at {}: {why}", labels.join(", "))));
        Error::new(ErrorKind::Unanswered, explanation::join(reasons))
    }

    /// Makes a call to one member. If etcd rejects the auth token, logs in again and retries, which
    /// is safe because the rejected call had no effect.
    pub(super) async fn call(
        &self,
        member: &Member,
        method: &str,
        body: &[u8],
    ) -> Result<Reply, Error> {
        self.call_on(Route::Once, member, method, body).await
    }

    async fn call_on(
        &self,
        route: Route,
        member: &Member,
        method: &str,
        body: &[u8],
    ) -> Result<Reply, Error> {
        let clusters = &self.0.clusters;
        clusters.spawn_queries(|number| self.clone().query_cluster(number).boxed());
        clusters.first_answers(member.number).await;
        if let Some(why) = clusters.refusal(member.number) {
            return Err(Error::new(ErrorKind::Unreached, why));
        }
        let call = |token: &Option<_>| self.exchange(route, member, method, body, token.clone());
        let Some(login) = self
            .0
            .login
            .as_ref()
            .filter(|_| method != wire::AUTHENTICATE)
        else {
            return call(&None).await;
        };
        let token = login.token(None, self).await?;
        // Decides whether to log in again and retry. Besides a rejected token, this covers
        // "permission denied" for a request without a token. etcd then used the client
        // certificate's common name as the user, and the configured user may have the permission.
        let is_old = |error: &Error| {
            error.lacks_token() || error.kind == ErrorKind::Denied && token.is_none()
        };
        match call(&token).await {
            Err(error) if is_old(&error) => {
                let token = login.token(Some(&token), self).await?;
                call(&token).await
            }
            result => result,
        }
    }

    /// Sends one request, and records in the member's connection pool whether it succeeded.
    async fn exchange(
        &self,
        route: Route,
        member: &Member,
        method: &str,
        body: &[u8],
        token: Option<HeaderValue>,
    ) -> Result<Reply, Error> {
        let connections = member.pool.connections();
        // Get a new auth token if the current one may be the reason why requests fail. After etcd
        // is restored from a snapshot, an old token makes requests hang: it contains a raft index,
        // and etcd holds each request until it has reached that index again.
        //
        // Suspect this when requests to our first-choice member have failed for so long that its
        // connection was just replaced. The other members are then failing too, or one of them
        // would have become the first choice.
        if connections.are_replaced
            && member.number == self.preferred()
            && let Some(login) = &self.0.login
        {
            login.replace_token(self);
        }
        // Only transactions, lease grants and revocations, and logins count when judging whether
        // the connection works. Other calls, and the empty ping transaction, may succeed even
        // without a quorum or a valid token.
        let shows_use = matches!(
            method,
            wire::TXN | wire::GRANT | wire::REVOKE | wire::AUTHENTICATE
        ) && body != NOTHING;
        let waiting = shows_use.then(|| connections.waiting());
        let body = body.to_vec();
        let result = match (route, method) {
            (Route::Any, wire::TXN) => {
                self.clone()
                    .read(member.number, connections.clone(), body, token)
                    .await
            }
            (_, _) => {
                member
                    .call(&connections, method, body, token, &self.0.clusters)
                    .await
            }
        };
        match (waiting, &result) {
            (Some(_), Ok(_)) => connections.served(),
            (Some(waiting), Err(error)) if !error.is_of_member() => waiting.refused(),
            (_, _) => {}
        }
        result
    }

    /// Performs a read that continues even if this future is dropped, as when another member
    /// responded first. etcd 3.5.0 to 3.5.4 panics if a read is cancelled during execution
    /// (<https://github.com/etcd-io/etcd/issues/14110>).
    async fn read(
        self,
        number: usize,
        connections: Connections,
        body: Vec<u8>,
        token: Option<HeaderValue>,
    ) -> Result<Reply, Error> {
        let (mut answer, answered) = oneshot::channel();
        tokio::spawn(async move {
            let (member, sent) = (&self.members()[number], Instant::now());
            let read = member.call(&connections, wire::TXN, body, token, &self.0.clusters);
            let result = tokio::select! {
                result = read => result,
                () = answer.closed().then(|()| sleep(BACKGROUND_TIMEOUT)) => return,
            };
            if let Err(Ok(_late)) = answer.send(result) {
                hedging::record_answer(member, sent.elapsed());
                connections.served();
            }
        });
        let ended = |_| Err(Error::new(ErrorKind::Unanswered, SHUTTING_DOWN));
        answered.await.unwrap_or_else(ended)
    }

    /// Asks the member with index `number` for its etcd cluster ID. Does nothing if the member is
    /// known to belong to the right cluster, because its ordinary responses keep reporting the ID.
    ///
    /// The query must work without an auth token, since a token is valid in only one cluster. So it
    /// is a watch request: etcd returns the cluster ID even if it rejects the watch, and needs no
    /// quorum for that.
    async fn query_cluster(self, number: usize) {
        let (member, clusters) = (&self.members()[number], &self.0.clusters);
        if !clusters.is_ours(number) {
            let create = Some(wire::Range::key("vip-elector"));
            let body = wire::frames([&wire::Watch { create }]);
            let _ = self
                .exchange(Route::Once, member, wire::WATCH, &body, None)
                .await;
        }
    }
}

impl Authenticate for Transport {
    fn authenticate(
        &self,
        body: Vec<u8>,
        is_repeated: bool,
    ) -> BoxFuture<'static, Result<Reply, Error>> {
        let (this, deadline) = (self.clone(), Deadline::within(BACKGROUND_TIMEOUT));
        Box::pin(async move {
            let call = |member| this.call(member, wire::AUTHENTICATE, &body);
            // Checking a password is expensive for etcd, and takes longer than the hedge delay. A
            // hedged login therefore makes every member do that work. Accept that cost normally,
            // but not when retrying a password that etcd has already rejected.
            match is_repeated {
                true => this.send(deadline, call).await,
                false => this.send_hedged(deadline, MIN_HEDGE_DELAY, call).await,
            }
        })
    }
}

fn silence(deadline: Deadline) -> String {
    format!(
        "no response within {} ms",
        deadline.original_timeout.as_millis()
    )
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;
    use crate::access::Endpoint;

    /// Returns a transport with three dummy endpoints, to which the tests never connect.
    fn three_members() -> Transport {
        let url = |port| format!("http://127.0.0.1:{port}").parse().unwrap();
        let endpoints = (1..=3).map(|port| Endpoint::Http(url(port)));
        Transport::new(&Access::plain(endpoints.collect()), &Renewal::default()).unwrap()
    }

    /// Sends a write (`is_change`) or a read to three members. The first member fails with the
    /// error `first`, or hangs if that is `None`. Returns the number of the member that responds.
    async fn past_first(is_change: bool, first: Option<ErrorKind>) -> Option<char> {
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
            false => transport.send_hedged(deadline, MIN_HEDGE_DELAY, call).await,
        };
        let is_passed_over = first != Some(ErrorKind::Denied);
        assert_eq!(transport.preferred(), usize::from(is_passed_over));
        answer.ok()
    }

    #[tokio::test(start_paused = true)]
    async fn write_that_may_have_arrived_is_not_resent() {
        assert_eq!(
            past_first(true, Some(ErrorKind::Unreached)).await,
            Some('2')
        );
        for first in [Some(ErrorKind::Unanswered), Some(ErrorKind::Denied), None] {
            assert_eq!(past_first(true, first).await, None, "{first:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn read_fails_over_to_next_member_unless_denied() {
        for first in [
            Some(ErrorKind::Unreached),
            Some(ErrorKind::Unanswered),
            None,
        ] {
            assert_eq!(past_first(false, first).await, Some('2'), "{first:?}");
        }
        assert_eq!(past_first(false, Some(ErrorKind::Denied)).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn request_with_zero_timeout_does_not_make_client_switch_to_another_etcd_member() {
        let transport = three_members();
        let sent = transport.send(Deadline::within(Duration::ZERO), |_| {
            pending::<Result<(), Error>>()
        });
        assert!(sent.await.is_err());
        assert_eq!(transport.preferred(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn read_is_not_hedged_while_member_answers_other_requests() {
        for (busy_for, expected) in [(10, '1'), (3, '2')] {
            let (transport, deadline) = (three_members(), Deadline::within(Duration::from_secs(2)));
            let call = async |member: &Member| {
                let digit = member.label.chars().last().unwrap();
                for offset in (0..10).filter(|_| digit == '1') {
                    sleep(MIN_HEDGE_DELAY / 2).await;
                    if offset < busy_for {
                        *lock(&member.answered_at) = Some(Instant::now());
                    }
                }
                Ok(digit)
            };
            let answer = transport.send_hedged(deadline, MIN_HEDGE_DELAY, call).await;
            assert_eq!(answer.ok(), Some(expected));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn dead_member_is_avoided_after_one_call_even_if_that_call_times_out() {
        for (timeout, expected) in [(4, Some('2')), (1, None)] {
            let transport = three_members();
            let call = async |member: &Member| match member.label.chars().last().unwrap() {
                '1' => pending().await,
                digit => Ok(digit),
            };
            let deadline = Deadline::within(Duration::from_secs(timeout));
            let answer = transport
                .send_hedged(deadline, Duration::from_secs(2), call)
                .await;
            assert_eq!((answer.ok(), transport.preferred()), (expected, 1));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn hedge_delay_is_twice_highest_recent_latency() {
        let (transport, slow) = (three_members(), Duration::from_secs(2));
        let member = &transport.members()[0];
        for (took, expected) in [(slow, slow * 2), (Duration::ZERO, slow * 2)] {
            hedging::record_answer(member, took);
            assert_eq!(hedging::of(member), expected);
        }
        // Even if a member stays slow, one call must periodically use the minimum hedge delay, so
        // that faster members get tried.
        sleep(BACKGROUND_TIMEOUT).await;
        hedging::record_answer(member, slow);
        assert_eq!(
            [(); 2].map(|()| hedging::of(member)),
            [MIN_HEDGE_DELAY, slow * 2]
        );
        hedging::record_answer(member, Duration::ZERO);
        assert_eq!(hedging::of(member), MIN_HEDGE_DELAY);
    }
}
