//! The channel through which the daemon's tasks see each reload.

use std::sync::Arc;

use tokio::sync::watch;

use crate::config::Config;

/// A receiver for the active configuration.
pub(super) type Newest = watch::Receiver<Arc<Config>>;

/// A callback that updates one derived channel from a new configuration.
type Update = Box<dyn Fn(&Config) + Send + Sync>;

/// The active configuration.
pub(super) struct ActiveConfig {
    config: watch::Sender<Arc<Config>>,
    updates: Vec<Update>,
}

impl ActiveConfig {
    pub(super) fn new(config: Config) -> Self {
        Self {
            config: watch::Sender::new(Arc::new(config)),
            updates: Vec::new(),
        }
    }

    pub(super) fn get(&self) -> Arc<Config> {
        Arc::clone(&self.config.borrow())
    }

    pub(super) fn subscribe(&self) -> Newest {
        self.config.subscribe()
    }

    /// Returns a receiver for the value that `read` derives from the configuration, for a part of
    /// the daemon that does not know [`Config`]. Every reload notifies the receiver.
    pub(super) fn derive<T: Send + Sync + 'static>(
        &mut self,
        read: fn(&Config) -> T,
    ) -> watch::Receiver<T> {
        let (sender, receiver) = watch::channel(read(&self.config.borrow()));
        self.updates.push(Box::new(move |config| {
            sender.send_replace(read(config));
        }));
        receiver
    }

    pub(super) fn replace(&self, config: Config) {
        for update in &self.updates {
            update(&config);
        }
        self.config.send_replace(Arc::new(config));
    }
}
