//! Pure: re-reads only the certificate and password files of a configuration, with the same
//! validation as at load time.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use secrecy::{ExposeSecret, SecretString};
use vip_store::access::Tls;
use vip_store::renewal::{Renewal, Reread};
use vip_store::secret;

use super::{etcd, secret_file, tls};
use crate::config::describe::Lines;
use crate::config::layers::Reader;
use crate::config::options::{
    CA_FILE, CA_PATH, CLIENT_CERT, CLIENT_KEY, ETCD_CA_FILE, ETCD_CERT_FILE, ETCD_KEY_FILE,
    ETCD_PASSWORD_FILE, HEALTH_CA_FILE, HTTP_AUTH_FILE, OwnOption, PATRONI_CA_FILE,
    PATRONI_CERT_FILE, PATRONI_KEY_FILE,
};
use crate::config::origin::Written;
use crate::config::{Config, Flags, HealthTls, Sources};

/// The filesystem functions with which a running daemon re-reads files.
#[derive(Clone, Copy)]
pub(crate) struct Disk {
    pub(crate) read: fn(&Path) -> io::Result<Vec<u8>>,
    pub(crate) list: fn(&Path) -> io::Result<Vec<PathBuf>>,
}

impl Config {
    /// Lets the HTTP clients re-read their certificate and password files from `disk`.
    ///
    /// Only the daemon may call this. A CLI command may run as root with paths that it got from the
    /// unprivileged daemon, and must not read those paths with root's permissions.
    pub(crate) fn renewed_from(mut self, disk: Disk) -> Self {
        // The options for the CA, certificate and key, by precedence. Patroni's API falls back to
        // the store's files.
        let of_patroni: [&[OwnOption]; 3] = [
            &[PATRONI_CA_FILE, CA_FILE, CA_PATH, ETCD_CA_FILE],
            &[PATRONI_CERT_FILE, CLIENT_CERT, ETCD_CERT_FILE],
            &[PATRONI_KEY_FILE, CLIENT_KEY, ETCD_KEY_FILE],
        ];
        let (lines, access) = (&self.lines, &self.access);
        self.renewal = Renewal {
            tls: Some(disk.tls(
                &access.tls,
                of_patroni.map(|options| lines.file(&options[1..])),
            )),
            login: access
                .http_auth
                .as_ref()
                .and_then(|login| disk.login(login, lines)),
        };
        if let Some(follow) = &mut self.follow {
            follow.reread_tls = Some(disk.tls(
                &follow.patroni_tls,
                of_patroni.map(|options| lines.file(options)),
            ));
        }
        for group in &mut self.groups {
            let mut health = HealthTls::clone(&group.health_tls);
            let Some((path, origin)) = health.ca_file.clone() else {
                continue;
            };
            let ca = (HEALTH_CA_FILE.name, Written::new(path, origin));
            health.reread = Some(disk.tls(&health.tls, [Some(ca), None, None]));
            Arc::make_mut(group).health_tls = Arc::new(health);
        }
        self
    }
}

impl Disk {
    /// Returns a callback that re-reads the TLS files. `files` are the CA, the certificate and the
    /// key, in that order, each with the option that names it.
    fn tls(self, first: &Tls, files: [Option<(&'static str, Written)>; 3]) -> Reread<Tls> {
        let [ca, certificate, key] = files;
        let (verify, pair) = (first.verify, certificate.zip(key).map(<[_; 2]>::from));
        self.reread(move |reader| {
            let roots = ca
                .as_ref()
                .map_or_else(Vec::new, |ca| tls::roots(reader, ca));
            let identity = pair.clone().and_then(|pair| {
                let files = pair.map(|(name, file)| (name, Some(file)));
                tls::pair(reader, files, Default::default())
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
        Some(self.reread(move |reader| {
            if name == HTTP_AUTH_FILE.name {
                return Some(secret_file(reader, name, &file, secret::parse_http_auth)?.value);
            }
            let password = secret_file(reader, name, &file, etcd::parse)?.value;
            Some(format!("{user}:{}", password.expose_secret()).into())
        }))
    }

    fn reread<T>(
        self,
        read: impl Fn(&mut Reader<'_>) -> Option<T> + Send + Sync + 'static,
    ) -> Reread<T> {
        Reread(Arc::new(move || {
            let (flags, mut sources) = (Flags::default(), Sources::of_files(&self.read));
            sources.list = &self.list;
            let mut reader = Reader::new(&flags, sources);
            let (value, problems) = (read(&mut reader), reader.findings.problems);
            let why = || Vec::from_iter(problems.iter().map(ToString::to_string)).join("; ");
            value.filter(|_| problems.is_empty()).ok_or_else(why)
        }))
    }
}
