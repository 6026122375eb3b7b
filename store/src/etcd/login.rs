//! Driver: logs in to etcd, and caches and renews the auth token.
//!
//! Checking a password costs etcd up to 0.4 s of CPU time. So all calls share one login, and a
//! rejected password is retried with exponential backoff.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use reqwest::header::HeaderValue;
use secrecy::{ExposeSecret, SecretString};
use tokio::time::Instant;
use vip_base::lock::lock;

use super::error::{Error, ErrorKind, SHUTTING_DOWN};
use super::member::{Reply, decode};
use super::wire;
use crate::renewal::Renewable;

/// The backoff after the first rejected login. It doubles with each further rejection.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const LONGEST_BACKOFF: Duration = Duration::from_secs(8);

/// The auth token from one login; `None` if etcd has authentication disabled.
pub(super) type Token = Arc<Option<HeaderValue>>;

type Attempt = Shared<BoxFuture<'static, Result<Token, Error>>>;

/// Sends a login to etcd.
pub(super) trait Authenticate {
    /// Sends the login request `body`. `is_repeated` is whether etcd has already rejected this
    /// password.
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
    in_flight: Option<Attempt>,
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

    /// Returns the cached auth token. Logs in first if there is none, or if the cached token is the
    /// one that etcd has just `refused`.
    pub(super) async fn token(
        &self,
        refused: Option<&Token>,
        etcd: &impl Authenticate,
    ) -> Result<Token, Error> {
        let attempt = {
            let mut state = lock(&self.state);
            state
                .token
                .take_if(|token| refused.is_some_and(|refused| Arc::ptr_eq(refused, token)));
            if let Some(token) = &state.token {
                return Ok(Arc::clone(token));
            }
            self.attempt(&mut state, etcd)?
        };
        attempt.await
    }

    /// Starts a new login in the background. The current token stays in use until that login
    /// succeeds.
    pub(super) fn replace_token(&self, etcd: &impl Authenticate) {
        drop(self.attempt(&mut lock(&self.state), etcd));
    }

    fn attempt(&self, state: &mut State, etcd: &impl Authenticate) -> Result<Attempt, Error> {
        if let Some(attempt) = &state.in_flight {
            return Ok(attempt.clone());
        }
        let user = self.user.current();
        state
            .refusal
            .take_if(|refusal| !Arc::ptr_eq(&refusal.user, &user));
        if let Some(refusal) = state
            .refusal
            .as_ref()
            .filter(|refusal| refusal.at.elapsed() < refusal.backoff)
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
        // Log in on a separate task, because a login may take longer than the timeout of the call
        // that needs it.
        let task = tokio::spawn(reply.map(move |reply| this.finish(user, token_of(reply))));
        let ended = |_| Err(Error::new(ErrorKind::NoLogin, SHUTTING_DOWN));
        let attempt = task.map(move |done| done.unwrap_or_else(ended));
        Ok(state.in_flight.insert(attempt.boxed().shared()).clone())
    }

    fn finish(
        &self,
        user: Arc<SecretString>,
        result: Result<Token, Error>,
    ) -> Result<Token, Error> {
        let mut state = lock(&self.state);
        state.in_flight = None;
        match result.clone() {
            Ok(token) => (state.token, state.refusal) = (Some(token), None),
            Err(error) if error.is_of_member() => {
                return Err(Error::new(ErrorKind::NoLogin, error.why));
            }
            Err(error) => {
                let last = state.refusal.take();
                let backoff = last.map_or(FIRST_BACKOFF, |refusal| {
                    LONGEST_BACKOFF.min(refusal.backoff * 2)
                });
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
    let unusable = |_| {
        Error::new(
            ErrorKind::Denied,
            "etcd returned an auth token that is not valid text",
        )
    };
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
