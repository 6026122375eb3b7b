//! Driver: the token that etcd wants, and when it is asked for another one.
//!
//! etcd needs up to 0.4 s of a core to check a password. So all calls share one login, and a password that was refused is
//! tried ever more seldom.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use reqwest::header::HeaderValue;
use secrecy::{ExposeSecret, SecretString};
use tokio::time::Instant;
use vip_base::lock::lock;

use super::error::{ENDING, Error, ErrorKind};
use super::member::{Reply, decode};
use super::wire;
use crate::renewal::Renewable;

/// The pause after a refusal. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const LONGEST_BACKOFF: Duration = Duration::from_secs(8);

/// The result of one login. It is `None` if etcd wants no token.
pub(super) type Token = Arc<Option<HeaderValue>>;

type Attempt = Shared<BoxFuture<'static, Result<Token, Error>>>;

/// Sends a login to etcd.
pub(super) trait Authenticate {
    /// `is_repeated` says that etcd has refused this password before.
    fn authenticate(
        &self,
        body: Vec<u8>,
        is_repeated: bool,
    ) -> BoxFuture<'static, Result<Reply, Error>>;
}

#[derive(Clone)]
pub(super) struct Login {
    /// `user:password`.
    user: Arc<Renewable<SecretString>>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    token: Option<Token>,
    under_way: Option<Attempt>,
    refusal: Option<Refusal>,
}

struct Refusal {
    user: Arc<SecretString>,
    error: Error,
    at: Instant,
    backoff: Duration,
}

impl Login {
    pub(super) fn new(user: Arc<Renewable<SecretString>>) -> Self {
        let state = Arc::default();
        Self { user, state }
    }

    /// Returns the newest token, and logs in if there is none but the one that etcd has `refused`.
    pub(super) async fn token(
        &self,
        refused: Option<&Token>,
        etcd: &impl Authenticate,
    ) -> Result<Token, Error> {
        let attempt = {
            let mut state = lock(&self.state);
            state
                .token
                .take_if(|token| refused.is_some_and(|it| Arc::ptr_eq(it, token)));
            if let Some(token) = &state.token {
                return Ok(Arc::clone(token));
            }
            self.attempt(&mut state, etcd)?
        };
        attempt.await
    }

    /// Begins a login. The present token stays in use until that has succeeded.
    pub(super) fn replace_token(&self, etcd: &impl Authenticate) {
        drop(self.attempt(&mut lock(&self.state), etcd));
    }

    fn attempt(&self, state: &mut State, etcd: &impl Authenticate) -> Result<Attempt, Error> {
        if let Some(attempt) = &state.under_way {
            return Ok(attempt.clone());
        }
        let user = self.user.current();
        state.refusal.take_if(|it| !Arc::ptr_eq(&it.user, &user));
        if let Some(refusal) = state
            .refusal
            .as_ref()
            .filter(|it| it.at.elapsed() < it.backoff)
        {
            self.user.renew();
            return Err(refusal.error.clone());
        }
        let both = user.expose_secret();
        let (name, password) = both.split_once(':').unwrap_or((both, ""));
        let (name, password) = (name.to_owned(), password.to_owned());
        let body = wire::frames([&wire::Authenticate { name, password }]);
        let (reply, this) = (
            etcd.authenticate(body, state.refusal.is_some()),
            self.clone(),
        );
        // In a task of its own, because it may take longer than the call that needs it waits.
        let task = tokio::spawn(reply.map(move |reply| this.finish(user, token_of(reply))));
        let ended = |_| Err(Error::new(ErrorKind::NoLogin, ENDING));
        let attempt = task.map(move |done| done.unwrap_or_else(ended));
        Ok(state.under_way.insert(attempt.boxed().shared()).clone())
    }

    fn finish(
        &self,
        user: Arc<SecretString>,
        result: Result<Token, Error>,
    ) -> Result<Token, Error> {
        let mut state = lock(&self.state);
        state.under_way = None;
        match result.clone() {
            Ok(token) => (state.token, state.refusal) = (Some(token), None),
            Err(error) if error.is_of_member() => {
                return Err(Error::new(ErrorKind::NoLogin, error.why));
            }
            Err(error) => {
                let last = state.refusal.take();
                let backoff = last.map_or(FIRST_BACKOFF, |it| LONGEST_BACKOFF.min(it.backoff * 2));
                let at = Instant::now();
                state.refusal = Some(Refusal {
                    user,
                    error,
                    at,
                    backoff,
                });
                self.user.renew();
            }
        }
        result
    }
}

fn token_of(reply: Result<Reply, Error>) -> Result<Token, Error> {
    let unusable = |_| Error::new(ErrorKind::Denied, "etcd's token is no text");
    match reply.and_then(|reply| decode(&reply.first)) {
        Ok(wire::Token { token }) => {
            let mut token = HeaderValue::try_from(token).map_err(unusable)?;
            token.set_sensitive(true);
            Ok(Arc::new(Some(token)))
        }
        Err(error) if error.kind == ErrorKind::NoUsers => Ok(Arc::new(None)),
        Err(error) => Err(error),
    }
}
