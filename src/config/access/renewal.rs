//! Pure: reads the certificates and passwords of a configuration again, with the same checks, and nothing else of it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use secrecy::{ExposeSecret, SecretString};
use vip_store::access::{StoreKind, Tls};
use vip_store::renewal::{Renewal, Reread};
use vip_store::secret;

use super::super::describe::Lines;
use super::super::layers::ConfigLayers;
use super::super::options::{
    CA_FILE, CA_PATH, CLIENT_CERT, CLIENT_KEY, ETCD_CA_FILE, ETCD_CERT_FILE, ETCD_KEY_FILE,
    ETCD_PASSWORD_FILE, HEALTH_CA_FILE, HTTP_AUTH_FILE, OwnOption, PATRONI_CA_FILE,
    PATRONI_CERT_FILE, PATRONI_KEY_FILE,
};
use super::super::report::Findings;
use super::super::{Config, Sources};
use super::{etcd, secret_file, tls};
use crate::config::Flags;

/// How a running daemon reads files.
#[derive(Clone, Copy)]
pub(crate) struct Disk {
    pub(crate) read: fn(&Path) -> io::Result<Vec<u8>>,
    pub(crate) list: fn(&Path) -> io::Result<Vec<PathBuf>>,
}

impl Config {
    /// Lets the clients read their files again. That is not for commands: root may have the names from a daemon, whose user
    /// could have forged them.
    pub(crate) fn renewed_from(mut self, disk: Disk) -> Self {
        // Patroni's API uses the store's files where it has none.
        let of_patroni: [&[OwnOption]; 3] = [
            &[PATRONI_CA_FILE, CA_FILE, CA_PATH, ETCD_CA_FILE],
            &[PATRONI_CERT_FILE, CLIENT_CERT, ETCD_CERT_FILE],
            &[PATRONI_KEY_FILE, CLIENT_KEY, ETCD_KEY_FILE],
        ];
        let (lines, access) = (&self.lines, &self.access);
        self.renewal = Renewal {
            tls: Some(disk.tls(&access.tls, lines, of_patroni.map(|it| &it[1..]))),
            login: access
                .http_auth
                .as_ref()
                .and_then(|login| disk.login(login, lines)),
        };
        if let Some(follow) = &mut self.follow {
            follow.reread_tls = Some(disk.tls(&follow.patroni_tls, lines, of_patroni));
        }
        let health = &mut self.health_tls;
        health.reread = Some(disk.tls(&health.tls, lines, [&[HEALTH_CA_FILE], &[], &[]]));
        self
    }
}

impl Disk {
    /// The options are those that may name the CA, the certificate and the key.
    fn tls(self, first: &Tls, lines: &Lines, options: [&[OwnOption]; 3]) -> Reread<Tls> {
        let [ca, certificate, key] = options.map(|it| lines.file(it));
        let (verify, pair) = (first.verify, certificate.zip(key).map(<[_; 2]>::from));
        self.reread(move |layers, findings| {
            let lines = &mut Lines::default();
            let roots = match &ca {
                Some((name, folder)) if *name == CA_PATH.name => {
                    tls::directory_roots(layers, folder, findings)
                }
                Some((name, file)) => tls::file_roots(layers, name, file, findings, lines),
                None => Vec::new(),
            };
            let identity = pair.clone().and_then(|pair| {
                let files = pair.map(|(name, file)| (name, name, Some(file)));
                tls::pair(layers, files, findings, lines)
            });
            Some(Tls {
                verify,
                roots,
                identity,
                server_name: None,
            })
        })
    }

    fn login(self, first: &SecretString, lines: &Lines) -> Option<Reread<SecretString>> {
        let (name, file) = lines.file(&[HTTP_AUTH_FILE, ETCD_PASSWORD_FILE])?;
        let user = first.expose_secret().split(':').next()?.to_owned();
        Some(self.reread(move |layers, findings| {
            if name == HTTP_AUTH_FILE.name {
                return Some(
                    secret_file(layers, &file, name, secret::parse_http_auth, findings)?.value,
                );
            }
            let password = secret_file(layers, &file, name, etcd::parse, findings)?.value;
            Some(format!("{user}:{}", password.expose_secret()).into())
        }))
    }

    fn reread<T>(
        self,
        read: impl Fn(&ConfigLayers<'_>, &mut Findings) -> Option<T> + Send + Sync + 'static,
    ) -> Reread<T> {
        Reread(Arc::new(move || {
            let layers = ConfigLayers {
                flags: &Flags::default(),
                sources: &Sources {
                    environment: &|_| None,
                    read: &self.read,
                    list: &self.list,
                    interface_exists: &|_| false,
                    networks: &[],
                    host_name: "",
                },
                files: &[],
                store: StoreKind::default(),
                follows: None,
                reads_secrets: true,
            };
            let mut findings = Findings::default();
            let value = read(&layers, &mut findings).filter(|_| findings.problems.is_empty());
            value.ok_or_else(|| {
                Vec::from_iter(findings.problems.iter().map(ToString::to_string)).join("; ")
            })
        }))
    }
}
