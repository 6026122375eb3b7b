//! Pure: resolves etcd's endpoints, user and TLS settings, from the same places that etcdctl and
//! vip-manager use.

use secrecy::zeroize::Zeroizing;
use secrecy::{ExposeSecret, SecretString};
use vip_base::encoding::decode;
use vip_store::access::Access;
use vip_store::secret::{self, TokenFileError};

use super::{Source, endpoint, masked, secret_file, tls, warn_without_tls};
use crate::config::layers::Reader;
use crate::config::options::{
    ETCD_CA_FILE, ETCD_CERT_FILE, ETCD_ENDPOINTS, ETCD_PASSWORD, ETCD_PASSWORD_FILE, ETCD_USER,
    SSL_VERIFY, TLS_SERVER_NAME,
};
use crate::config::origin::{Origin, Sourced, Written};
use crate::config::report::{Fault, WarningKind};

/// Resolves the settings for connecting to etcd. Returns `None` only if a problem was reported.
pub(super) fn resolve(reader: &mut Reader<'_>) -> Option<Access> {
    let endpoints = endpoint::of_etcd(reader);
    let endpoints = endpoint::described(reader, ETCD_ENDPOINTS.name, endpoints);
    let http_auth = login(reader);
    let (tls, unverified) = tls::resolve(reader);
    if reader.follows.is_none() {
        warn_of_vip_manager_credentials(reader);
    }
    if !endpoints.iter().any(|endpoint| endpoint.speaks_tls()) {
        let settings = [ETCD_CA_FILE.name, ETCD_CERT_FILE.name, TLS_SERVER_NAME.name];
        warn_without_tls(reader, &settings, "https:// in etcd's address");
    } else if let Some(written) = &unverified {
        let (store, flag) = ("etcd", ETCD_CA_FILE.flag);
        let caution = WarningKind::Unverified { store, flag };
        reader.findings.warning(SSL_VERIFY.name, written, caution);
    }
    (!endpoints.is_empty()).then(|| Access {
        http_auth,
        tls,
        ..Access::plain(endpoints)
    })
}

/// Returns the etcd login as `user:password`; `None` if no user is set or a problem was reported.
fn login(reader: &mut Reader<'_>) -> Option<SecretString> {
    let user = reader
        .filled_flag(&ETCD_USER)
        .or_else(|| reader.for_follower(ETCD_USER.name))
        .or_else(|| reader.with_variable(&ETCD_USER, "ETCDCTL_USER"));
    let source = written_password(reader, user.as_ref());
    let findings = &mut reader.findings;
    let Some(user) = user else {
        let (Source::Value(found) | Source::File(found)) = source?;
        let missing = "--etcd-user (ETCDCTL_USER)".to_owned();
        let fault = Fault::MissingCounterpart { missing };
        findings.problem_at(ETCD_PASSWORD.name, &found.origin, fault);
        return None;
    };
    let name = user.value.split(':').next().unwrap_or_default();
    if name.is_empty() || secret::check_http_auth(name).is_err() {
        findings.problem_at(ETCD_USER.name, &user.origin, Fault::EtcdUser);
        return None;
    }
    reader
        .lines
        .add(ETCD_USER.name, Some(&user.with_value(name)));
    let password = match source {
        _ if !reader.reads_secrets => Sourced::default(SecretString::from("")),
        Some(Source::Value(text)) => {
            if matches!(text.origin, Origin::Flag(_)) {
                let flag = ETCD_PASSWORD_FILE.flag;
                let caution = WarningKind::InProcessList { flag };
                findings.warning_at(ETCD_PASSWORD.name, &text.origin, caution);
            }
            super::secret(reader, ETCD_PASSWORD.name, &text, secret::check_http_auth)?
        }
        Some(Source::File(file)) => secret_file(reader, ETCD_PASSWORD_FILE.name, &file, parse)?,
        None => {
            let missing = "a password (use --etcd-password-file or ETCDCTL_PASSWORD, or set \
                           CREDENTIALS_DIRECTORY=/etc/vip-elector to use the service's password)"
                .to_owned();
            findings.problem_at(
                ETCD_USER.name,
                &user.origin,
                Fault::MissingCounterpart { missing },
            );
            return None;
        }
    };
    let password = masked(reader, ETCD_PASSWORD.name, password);
    Some(format!("{name}:{}", password.expose_secret()).into())
}

/// Looks up the etcd password in the flags, then the environment, the config files and the systemd
/// credentials. In Patroni mode, vip-manager's `etcd-password` setting overrides the `ETCDCTL_*`
/// variables, even if it comes from the config file.
///
/// The user name may include the password, as `user:password`. For example,
/// `--etcd-user=bob:secret` counts as a password from a flag, and so overrides one from the
/// environment.
fn written_password(reader: &mut Reader<'_>, user: Option<&Written>) -> Option<Source> {
    let behind_user = |is_on_level: fn(&Origin) -> bool| {
        let user = user.filter(|user| is_on_level(&user.origin))?;
        let (_, password) = user.value.split_once(':')?;
        (!password.is_empty()).then(|| Source::Value(user.with_value(password.to_owned())))
    };
    let typed = reader.other_flag(&ETCD_PASSWORD).map(Source::Value);
    typed
        .or_else(|| reader.filled_flag(&ETCD_PASSWORD_FILE).map(Source::File))
        .or_else(|| behind_user(|origin| matches!(origin, Origin::Flag(_))))
        .or_else(|| reader.for_follower(ETCD_PASSWORD.name).map(Source::Value))
        .or_else(|| reader.environment("ETCDCTL_PASSWORD").map(Source::Value))
        .or_else(|| behind_user(|origin| matches!(origin, Origin::Environment(_))))
        .or_else(|| reader.in_files(&ETCD_PASSWORD_FILE).map(Source::File))
        .or_else(|| behind_user(|_| true))
        .or_else(|| reader.credential("etcd-password").map(Source::File))
}

/// Parses the content of a password file. Unlike a token, a password has no fixed format, so only
/// trailing line breaks are stripped.
pub(super) fn parse(bytes: &[u8]) -> Result<SecretString, TokenFileError> {
    let text = decode(bytes).ok_or(TokenFileError::NotText)?;
    let text = Zeroizing::new(text.into_owned());
    let password = text.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        let wanted = "the password";
        return Err(TokenFileError::Empty { wanted });
    }
    secret::check_http_auth(password)?;
    Ok(password.into())
}

/// Warns that vip-manager's etcd credentials are ignored: they may be read-only, whereas an
/// election needs write access. No warning is given if vip-elector has its own credentials of the
/// same kind (login or certificate).
fn warn_of_vip_manager_credentials(reader: &mut Reader<'_>) {
    const LOGIN: &str =
        "a user with write access, as etcd-user and etcd-password-file under `vip-elector:`";
    const PAIR: &str =
        "a certificate with write access, as etcd-cert-file and etcd-key-file under `vip-elector:`";
    for (setting, ours, instead) in [
        ("etcd-user", ETCD_USER.name, LOGIN),
        ("etcd-password", ETCD_USER.name, LOGIN),
        ("etcd-cert-file", ETCD_CERT_FILE.name, PAIR),
        ("etcd-key-file", ETCD_CERT_FILE.name, PAIR),
    ] {
        let variable = reader.vip_environment(setting);
        let in_file = || reader.files.iter().find_map(|file| file.unchecked(setting));
        let origin = variable.map(|written| written.origin);
        let origin = origin.or_else(|| Some(in_file()?.origin.clone()));
        if let Some(origin) = origin.filter(|_| reader.lines.origin(ours).is_none()) {
            let caution = WarningKind::VipManagerCredential { instead };
            reader.findings.warning_at(setting, &origin, caution);
        }
    }
}
