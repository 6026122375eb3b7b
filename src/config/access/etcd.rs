//! Pure: how to reach etcd: endpoints, user and TLS, looked up where etcdctl and vip-manager look.

use secrecy::zeroize::Zeroizing;
use secrecy::{ExposeSecret, SecretString};
use vip_base::encoding::decode;
use vip_store::access::Access;
use vip_store::secret::{self, TokenFileError};

use super::super::credentials;
use super::super::describe::{Lines, MASK};
use super::super::layers::ConfigLayers;
use super::super::options::{
    ETCD_CA_FILE, ETCD_CERT_FILE, ETCD_ENDPOINTS, ETCD_PASSWORD, ETCD_PASSWORD_FILE, ETCD_USER,
    SSL_VERIFY, TLS_SERVER_NAME,
};
use super::super::origin::{Origin, Sourced, Written};
use super::super::report::{Fault, Findings, WarningKind};
use super::{Source, endpoint, secret_file, tls, warn_without_tls};

/// Returns `None` only if a problem was reported.
pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Access> {
    let endpoints = endpoint::of_etcd(layers, findings);
    for endpoint in &endpoints {
        lines.add(ETCD_ENDPOINTS.name, Some(endpoint), endpoint::show);
    }
    let http_auth = login(layers, findings, lines);
    let tls = tls::resolve(layers, findings, lines);
    if layers.follows.is_none() {
        warn_of_vip_managers(layers, findings, lines);
    }

    let endpoints: Vec<_> = endpoints.into_iter().map(|it| it.value).collect();
    if !endpoints.iter().any(|it| it.speaks_tls()) {
        let settings = [ETCD_CA_FILE.name, ETCD_CERT_FILE.name, TLS_SERVER_NAME.name];
        let without = "https:// in front of etcd's address";
        warn_without_tls(&settings, without, findings, lines);
    } else if let Some(unverified) = &tls.unverified {
        findings.warning(SSL_VERIFY.name, unverified, WarningKind::EtcdUnverified);
    }
    (!endpoints.is_empty()).then(|| Access {
        http_auth,
        tls: tls.tls,
        ..Access::plain(endpoints)
    })
}

/// Returns `user:password`.
fn login(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<SecretString> {
    let user = layers
        .filled_flag(&ETCD_USER)
        .or_else(|| layers.for_follower(ETCD_USER.name, findings))
        .or_else(|| layers.environment("ETCDCTL_USER"))
        .or_else(|| layers.in_files(&ETCD_USER, findings));
    let source = written_password(layers, user.as_ref(), findings);
    let Some(user) = user else {
        if let Some(Source::Value(found) | Source::File(found)) = source {
            let missing = "--etcd-user (ETCDCTL_USER)";
            let fault = Fault::Partner { missing };
            findings.problem_at(ETCD_PASSWORD.name, &found.origin, fault);
        }
        return None;
    };
    let name = user.value.split(':').next().unwrap_or_default();
    if name.is_empty() || secret::check_http_auth(name).is_err() {
        findings.problem_at(ETCD_USER.name, &user.origin, Fault::EtcdUser);
        return None;
    }
    lines.add(ETCD_USER.name, Some(&user), |_| name.to_owned());
    let password = match source {
        _ if !layers.reads_secrets => Sourced::default(SecretString::from("")),
        Some(Source::Value(written)) => {
            if matches!(written.origin, Origin::Flag(_)) {
                let caution = WarningKind::PasswordInProcessList;
                findings.warning_at(ETCD_PASSWORD.name, &written.origin, caution);
            }
            let fits = secret::check_http_auth(&written.value);
            super::secret(&written, ETCD_PASSWORD.name, fits, findings)?
        }
        Some(Source::File(file)) => {
            lines.add_file(ETCD_PASSWORD_FILE.name, &file);
            secret_file(layers, &file, ETCD_PASSWORD_FILE.name, parse, findings)?
        }
        None => {
            let missing = "a password: --etcd-password-file (ETCDCTL_PASSWORD), or the credential of the service, which a \
                           command finds with CREDENTIALS_DIRECTORY=/etc/vip-elector";
            findings.problem_at(ETCD_USER.name, &user.origin, Fault::Partner { missing });
            return None;
        }
    };
    lines.add(ETCD_PASSWORD.name, Some(&password), |_| MASK.to_owned());
    Some(format!("{name}:{}", password.value.expose_secret()).into())
}

/// Finds the password. One behind the user's name counts on the level on which the user is written.
fn written_password(
    layers: &ConfigLayers<'_>,
    user: Option<&Written>,
    findings: &mut Findings,
) -> Option<Source> {
    let behind_user = |is_on_level: fn(&Origin) -> bool| {
        let user = user.filter(|user| is_on_level(&user.origin))?;
        let (_, password) = user.value.split_once(':')?;
        (!password.is_empty()).then(|| Source::Value(user.with_value(password.to_owned())))
    };
    let typed = layers.other_flag(&ETCD_PASSWORD);
    let file = &ETCD_PASSWORD_FILE;
    typed
        .map(Source::Value)
        .or_else(|| layers.filled_flag(file).map(Source::File))
        .or_else(|| behind_user(|it| matches!(it, Origin::Flag(_))))
        .or_else(|| {
            layers
                .for_follower(ETCD_PASSWORD.name, findings)
                .map(Source::Value)
        })
        .or_else(|| layers.environment("ETCDCTL_PASSWORD").map(Source::Value))
        .or_else(|| behind_user(|it| matches!(it, Origin::Environment(_))))
        .or_else(|| layers.in_files(file, findings).map(Source::File))
        .or_else(|| behind_user(|_| true))
        .or_else(|| layers.credential(credentials::PASSWORD).map(Source::File))
}

/// Reads a password from a file's content. Unlike a token, it may look like anything, so only the end of the line
/// is taken off.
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

/// Warns of vip-manager's credentials, which are not used, because it only needs to read. Who has given us
/// credentials of that kind knows that already.
fn warn_of_vip_managers(layers: &ConfigLayers<'_>, findings: &mut Findings, lines: &Lines) {
    const LOGIN: &str =
        "a user that may write, as etcd-user and etcd-password-file below `vip-elector:`";
    const PAIR: &str =
        "a certificate that may write, as etcd-cert-file and etcd-key-file below `vip-elector:`";
    for (setting, ours, instead) in [
        ("etcd-user", ETCD_USER.name, LOGIN),
        ("etcd-password", ETCD_USER.name, LOGIN),
        ("etcd-cert-file", ETCD_CERT_FILE.name, PAIR),
        ("etcd-key-file", ETCD_CERT_FILE.name, PAIR),
    ] {
        let variable = layers.vip_environment(setting, findings);
        let in_file = || layers.files.iter().find_map(|file| file.unchecked(setting));
        let origin = variable.map(|it| it.origin);
        let origin = origin.or_else(|| Some(in_file()?.origin.clone()));
        if let Some(origin) = origin.filter(|_| lines.origin(ours).is_none()) {
            findings.warning_at(setting, &origin, WarningKind::VipManagers { instead });
        }
    }
}
