//! Driver: the endpoints, credentials and common parameters of requests to Consul.
//!
//! A transport is built and replaced as a whole. A request keeps using the transport with which it
//! began.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use secrecy::zeroize::Zeroizing;
use secrecy::{ExposeSecret, SecretString};

use crate::access::Access;
use crate::clusters::Clusters;
use crate::consul::endpoint::{BuildError, Endpoint};
use crate::consul::tenancy::Tenancy;
use crate::renewal::{Renewable, Renewal};
use crate::tls::{Certificates, Server};

/// An [`Access`] that is ready for use. Clones share connections and the choice of endpoint.
#[derive(Clone)]
pub struct Transport {
    endpoints: Arc<Endpoints>,
    clusters: Option<Arc<Clusters>>,
    token: Option<HeaderValue>,
    token_file: Option<PathBuf>,
    borrowed: Option<BorrowedToken>,
    /// `user:password` for a proxy.
    login: Option<Arc<Renewable<SecretString>>>,
    tenancy: Arc<Tenancy>,
}

/// A Consul token taken from vip-manager's config file, which may be too weak for an election. If
/// it is, and the agent's default token is sufficient, requests are sent without a token.
#[derive(Clone)]
pub(super) struct BorrowedToken {
    pub(super) token: HeaderValue,
    /// The trigger keys of all groups.
    pub(super) keys: Arc<[String]>,
    /// Whether this token's permissions have been tested. The test decides whether requests carry
    /// this token or none.
    is_tried: bool,
}

struct Endpoints {
    endpoints: Vec<Endpoint>,
    preferred: AtomicUsize,
}

impl Transport {
    /// Prepares the endpoints of one Consul cluster without connecting. May read the system's trust
    /// store.
    ///
    /// If the ACL token comes from vip-manager's config file, it may lack write permission. In that
    /// case, pass the lock keys of all groups as `borrowed_for`, and the client will test whether
    /// the token may write them.
    ///
    /// `renewal` reloads certificates and passwords while the process runs.
    ///
    /// # Errors
    ///
    /// When the certificates, a secret or an endpoint cannot be used.
    pub fn new(
        access: &Access,
        borrowed_for: Option<Arc<[String]>>,
        renewal: &Renewal,
    ) -> Result<Self, BuildError> {
        if access.endpoints.is_empty() {
            return Err(BuildError::NoEndpoint);
        }
        let certificates = Certificates::if_needed(
            Server::Consul,
            &access.endpoints,
            &access.tls,
            renewal.tls.clone(),
        )
        .map_err(BuildError::Certificates)?;
        let endpoints: Vec<_> = access
            .endpoints
            .iter()
            .map(|address| Endpoint::new(address, &access.tls, certificates.as_ref()))
            .collect::<Result<_, _>>()?;
        let named = |name: &Option<String>| name.clone().filter(|name| !name.is_empty());
        let tenancy = Tenancy {
            namespace: named(&access.namespace),
            partition: named(&access.partition),
        };
        let labels = endpoints.iter().map(ToString::to_string);
        let clusters = (labels.len() > 1).then(|| Clusters::new(labels));
        let token = token_header(access.token.as_ref())?;
        let borrowed = token
            .clone()
            .zip(borrowed_for)
            .map(|(token, keys)| BorrowedToken {
                token,
                keys,
                is_tried: false,
            });
        Ok(Self {
            endpoints: Arc::new(Endpoints {
                endpoints,
                preferred: AtomicUsize::new(0),
            }),
            token,
            token_file: access.token_file.clone(),
            borrowed,
            clusters,
            login: access
                .http_auth
                .as_ref()
                .map(|login| Renewable::login(login, renewal)),
            tenancy: Arc::new(tenancy),
        })
    }

    /// Returns the token taken from vip-manager's config file, even if we have decided not to use
    /// it. Returns `None` if the token came from elsewhere.
    pub(super) const fn borrowed(&self) -> Option<&BorrowedToken> {
        self.borrowed.as_ref()
    }

    /// Returns true if the token was taken from vip-manager's config file, and its permissions have
    /// not been tested yet.
    pub(super) fn awaits_choice(&self) -> bool {
        self.borrowed().is_some_and(|borrowed| !borrowed.is_tried)
    }

    /// Returns a copy that always sends `token` (`None` for no token), and never falls back to
    /// another choice. It is used to test that token's permissions.
    pub(super) fn only_with(&self, token: Option<HeaderValue>) -> Self {
        Self {
            token,
            borrowed: None,
            ..self.clone()
        }
    }

    /// Returns a clone that records the outcome of testing the ACL token from vip-manager's config
    /// file.
    ///
    /// Pass that token as `token` to send it with all requests, or `None` to send no token. Either
    /// way, the clone counts the token as tested.
    pub(super) fn with_choice(&self, token: Option<HeaderValue>) -> Self {
        let tried = |borrowed| BorrowedToken {
            is_tried: true,
            ..borrowed
        };
        Self {
            token,
            borrowed: self.borrowed.clone().map(tried),
            ..self.clone()
        }
    }

    /// Copies state from `last`, the transport that this one replaces. This keeps the choice of
    /// which Consul cluster to trust. If the token from vip-manager's config file is unchanged, it
    /// also keeps the decision whether to send that token.
    pub(super) fn after(self, last: &Self) -> Self {
        if let Some((new, old)) = self.clusters().zip(last.clusters()) {
            new.inherit(old);
        }
        match (self.borrowed(), last.borrowed()) {
            (Some(new), Some(old)) if old.is_tried && new.token == old.token => {
                self.with_choice(last.token.clone())
            }
            (_, _) => self,
        }
    }

    /// Returns the same transport with another token. An empty token means none.
    pub(super) fn with_token(&self, token: &SecretString) -> Result<Self, BuildError> {
        Ok(Self {
            token: token_header(Some(token))?,
            ..self.clone()
        })
    }

    /// Returns the ACL token that every request sends, if there is one.
    pub(super) fn token(&self) -> Option<&HeaderValue> {
        self.token.as_ref()
    }

    /// Returns the file that the token is read from, if any.
    pub(super) fn token_file(&self) -> Option<&Path> {
        self.token_file.as_deref()
    }

    /// Returns whether both transports have the same secrets.
    pub(super) fn has_secrets_of(&self, other: &Self) -> bool {
        self.token == other.token && self.authorization() == other.authorization()
    }

    pub(super) fn authorization(&self) -> Option<HeaderValue> {
        // This cannot fail, because Base64 is always a valid header value.
        basic(&self.login.as_ref()?.current()).ok()
    }

    /// Reloads the HTTP basic authentication password from its file.
    pub(super) async fn renew_login(&self) {
        if let Some(login) = &self.login {
            login.renewed().await;
        }
    }

    /// Returns the headers of every request.
    pub(super) fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if let Some(token) = &self.token {
            headers.insert(HeaderName::from_static("x-consul-token"), token.clone());
        }
        if let Some(authorization) = self.authorization() {
            headers.insert(AUTHORIZATION, authorization);
        }
        headers
    }

    /// Returns the namespace and the partition, which every request has in its query and some also
    /// have in their bodies. A reload does not change them.
    pub(super) fn tenancy(&self) -> &Arc<Tenancy> {
        &self.tenancy
    }

    /// Returns all endpoints, in order; there is always at least one.
    pub(super) fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints.endpoints
    }

    /// Returns the tracker of which cluster each endpoint belongs to; `None` if there is only one
    /// endpoint.
    pub(super) const fn clusters(&self) -> Option<&Arc<Clusters>> {
        self.clusters.as_ref()
    }

    /// Returns the index of the endpoint that is asked first.
    pub(super) fn preferred(&self) -> usize {
        self.endpoints.preferred.load(Ordering::Relaxed)
    }

    /// Makes later calls start with endpoint `next`, unless another call has already replaced
    /// `first` as the preferred one.
    pub(super) fn prefer(&self, first: usize, next: usize) {
        let desired = Ordering::Relaxed;
        let _ = self
            .endpoints
            .preferred
            .compare_exchange(first, next, desired, desired);
    }
}

fn token_header(token: Option<&SecretString>) -> Result<Option<HeaderValue>, BuildError> {
    token
        .map(|token| token.expose_secret().as_bytes())
        .filter(|token| !token.is_empty())
        .map(secret_header)
        .transpose()
}

fn basic(credentials: &SecretString) -> Result<HeaderValue, BuildError> {
    let credentials = credentials.expose_secret();
    let colon = if credentials.contains(':') { "" } else { ":" };
    let credentials = Zeroizing::new(format!("{credentials}{colon}"));
    let encoded = Zeroizing::new(BASE64_STANDARD.encode(credentials.as_bytes()));
    let value = Zeroizing::new(format!("Basic {}", encoded.as_str()));
    secret_header(value.as_bytes())
}

fn secret_header(value: &[u8]) -> Result<HeaderValue, BuildError> {
    let mut header = HeaderValue::from_bytes(value).map_err(BuildError::Token)?;
    header.set_sensitive(true);
    Ok(header)
}
