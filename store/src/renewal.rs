//! Driver: reloads certificates and passwords from their files after they have been rejected.
//!
//! Only a failure triggers a reload, so a half-written file cannot replace credentials that still
//! work.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use secrecy::{ExposeSecret, SecretString};
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use tracing::{info, warn};
use vip_base::lock::lock;

use crate::access::Tls;

/// How often the files are read at most.
const READ_INTERVAL: Duration = Duration::from_secs(1);

type Read<T> = dyn Fn() -> Result<T, String> + Send + Sync;

/// A callback that reloads a value from its files, or returns an error message. May block.
#[derive(Clone)]
pub struct Reread<T>(pub Arc<Read<T>>);

impl<T> fmt::Debug for Reread<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reread")
    }
}

/// The callbacks that reload the credentials of an [`Access`](crate::access::Access) from their
/// files.
#[derive(Clone, Debug, Default)]
pub struct Renewal {
    pub tls: Option<Reread<Tls>>,
    /// Reloads `user:password`.
    pub login: Option<Reread<SecretString>>,
}

/// A callback that takes the current value and returns the reloaded one; `None` if the files are
/// unchanged.
type Next<T> = Box<dyn Fn(&T) -> Result<Option<T>, String> + Send + Sync>;

/// A credential that can be reloaded from its files while it is in use.
pub(crate) struct Renewable<T> {
    /// The name of the credential in log messages.
    name: &'static str,
    current: Mutex<Arc<T>>,
    next: Option<Next<T>>,
    /// When the files were last read. The mutex is held during a read, so that a hanging disk
    /// blocks only one thread.
    read_at: Arc<tokio::sync::Mutex<Option<Instant>>>,
    last_problem: Mutex<Option<String>>,
}

impl<T: Send + Sync + 'static> Renewable<T> {
    pub(crate) fn new<F: 'static>(
        name: &'static str,
        value: T,
        reread: Option<Reread<F>>,
        next: impl Fn(&T, F) -> Result<Option<T>, String> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            name,
            current: Mutex::new(Arc::new(value)),
            next: reread.map(|read| Box::new(move |old: &T| next(old, read.0()?)) as _),
            read_at: Arc::default(),
            last_problem: Mutex::default(),
        })
    }

    pub(crate) fn current(&self) -> Arc<T> {
        Arc::clone(&lock(&self.current))
    }

    /// Reloads the files on a blocking thread, unless a reload is in progress or has finished
    /// within `READ_INTERVAL`.
    pub(crate) fn renew(self: &Arc<Self>) {
        if self.next.is_some()
            && let Ok(mut read_at) = Arc::clone(&self.read_at).try_lock_owned()
            && read_at.is_none_or(|at| at.elapsed() >= READ_INTERVAL)
        {
            let this = Arc::clone(self);
            spawn_blocking(move || {
                this.read();
                *read_at = Some(Instant::now());
            });
        }
    }

    /// Calls `renew`, waits for the reload, and returns whether the value has changed.
    pub(crate) async fn renewed(self: &Arc<Self>) -> bool {
        let old = self.current();
        self.renew();
        drop(self.read_at.lock().await);
        !Arc::ptr_eq(&old, &self.current())
    }

    fn read(&self) {
        let (name, old) = (self.name, self.current());
        let next = self.next.as_ref().map_or(Ok(None), |next| next(&old));
        let problem = next.as_ref().err().cloned();
        let last = std::mem::replace(&mut *lock(&self.last_problem), problem);
        match next {
            Ok(Some(value)) => {
                *lock(&self.current) = Arc::new(value);
                info!("using the renewed {name}");
            }
            Err(why) if last.as_ref() != Some(&why) => {
                warn!("keeping the previous {name}: {why}");
            }
            Ok(None) | Err(_) => {}
        }
    }
}

impl Renewable<SecretString> {
    pub(crate) fn login(login: &SecretString, renewal: &Renewal) -> Arc<Self> {
        let reread = renewal.login.clone();
        Self::new("password", login.clone(), reread, |old, new| {
            Ok((old.expose_secret() != new.expose_secret()).then_some(new))
        })
    }
}
