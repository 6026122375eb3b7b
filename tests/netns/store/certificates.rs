//! Tests which TLS certificates the daemon accepts, and that it picks up renewed ones, against each
//! kind of server that it connects to.

mod site;

use libtest_mimic::Trial;
use vip_lab::parts::Part;

use self::site::{Outcome, Server, Site};

const SERVERS: [(&str, Server); 5] = [
    // etcd 3.4 supports only TLS 1.2.
    ("etcd_3_4", Server::Etcd(Part::Etcd34)),
    ("etcd", Server::Etcd(Part::Etcd)),
    ("consul", Server::Consul),
    ("patroni", Server::Patroni),
    ("health_url", Server::Health),
];

/// Server certificates that Go's TLS client accepts, and that the daemon must accept too. Each
/// comes with the `make.sh` commands that create it.
const OF_SERVERS: [(&str, &str); 11] = [
    ("a_usual_certificate", ""),
    (
        "self_signed_server_certificate",
        "key=rsa:2048; self_signed",
    ),
    (
        "ca_with_p521_key",
        "key=P-521 digest=sha512; authority ca; key=P-256; signed server ca",
    ),
    ("p256_with_sha512", "digest=sha512; new_server; new_client"),
    ("server_with_p521_key", "key=P-521; signed server ca"),
    (
        "server_certificate_with_ca_flag",
        "extensions=basicConstraints=critical,CA:TRUE; signed server ca",
    ),
    ("server_signed_by_intermediate", "behind_intermediate"),
    (
        "intermediate_configured_as_ca",
        "behind_intermediate; cp intermediate.pem ca.pem",
    ),
    ("leaf_configured_as_ca", "cp server.pem ca.pem"),
    (
        "leaf_with_same_subject_as_ca",
        "subject=ca; signed server ca",
    ),
    // OpenSSL 1.1 omits the key identifiers like this. Only the signature then shows that the
    // certificate is not self-signed.
    (
        "leaf_with_same_subject_as_ca_and_no_key_ids",
        "subject=ca extensions='authorityKeyIdentifier=none subjectKeyIdentifier=none'; signed server ca",
    ),
];

/// Client certificates that Go's TLS client can present, and that the daemon must support too.
const OF_CLIENTS: [(&str, &str); 3] = [
    ("x509_v1_client_certificate", "client_of_version_1"),
    (
        "client_with_p521_key",
        "key=P-521; signed client clients-ca",
    ),
    (
        "same_certificate_for_server_client_and_ca",
        "self_signed; cp server.pem client.pem; cp server.key client.key; cp server.pem clients-ca.pem",
    ),
];

const OTHER_NAME: &str = "is for another name";
const EXPIRED: &str = "has expired";
const NOT_TRUSTED: &str = "is not trusted";

/// Server certificates that the daemon must reject: name, `make.sh` commands, expected error text.
/// In the names, `stranger` means a certificate with the trusted subject but a different key.
const REFUSED: [(&str, &str, &str); 8] = [
    (
        "a_wrong_name",
        "names=DNS:other.example; signed server ca",
        OTHER_NAME,
    ),
    (
        "self_signed_certificate_with_wrong_name",
        "names=IP:127.0.0.2; self_signed",
        OTHER_NAME,
    ),
    ("an_expired_certificate", "expire ca", EXPIRED),
    (
        "expired_self_signed_certificate",
        "self_signed; expire server; cp server.pem ca.pem",
        EXPIRED,
    ),
    (
        "another_issuer",
        "authority other; signed server other",
        NOT_TRUSTED,
    ),
    (
        "issuer_with_trusted_subject_but_other_key",
        "authority ca",
        NOT_TRUSTED,
    ),
    (
        "self_signed_certificate_with_other_key",
        "self_signed; mv ca.pem first.pem; self_signed; mv first.pem ca.pem",
        NOT_TRUSTED,
    ),
    (
        "sibling_of_leaf_configured_as_ca",
        "mv server.pem first.pem; signed server ca; mv first.pem ca.pem",
        NOT_TRUSTED,
    ),
];

/// CA certificates to test: name, `make.sh` commands, and the expected error text if Go's rules
/// reject the CA. The validation code is the same for all servers, so only one server is used.
const AUTHORITIES: [(&str, &str, Option<&str>); 8] = [
    ("a_ca_of_version_1", "ca_of_version_1", None),
    (
        "an_expired_ca_beside_its_renewal",
        "cp ca.pem new.pem; expire ca ca; cat new.pem >>ca.pem",
        None,
    ),
    (
        "an_expired_ca_beside_another",
        "expire ca ca; cat clients-ca.pem >>ca.pem",
        Some("its CA 'ca' expired on 2020-01-02"),
    ),
    (
        "a_future_ca",
        "expire ca ca 2120",
        Some("its CA 'ca' is not valid before 2120-01-01"),
    ),
    (
        "a_leaf_as_issuer",
        "ca_with basicConstraints=CA:FALSE",
        Some("its CA 'ca' lacks CA:TRUE"),
    ),
    (
        "a_ca_without_constraints",
        "ca_with keyUsage=keyCertSign",
        Some("its CA 'ca' lacks CA:TRUE"),
    ),
    (
        "a_ca_that_may_not_sign",
        "ca_with basicConstraints=CA:TRUE keyUsage=digitalSignature",
        Some("its CA 'ca' lacks keyCertSign"),
    ),
    (
        "an_intermediate_that_may_not_sign",
        "(extensions='basicConstraints=CA:TRUE keyUsage=cRLSign'; signed middle ca); signed server middle; cat middle.pem >>server.pem",
        Some("its CA 'middle' lacks keyCertSign"),
    ),
];

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for (kind, commands, words) in AUTHORITIES {
        trials.push(trial(
            SERVERS[1],
            &format!("{kind}_is_judged"),
            move |site| match words {
                Some(words) => refused(site, commands, words),
                None => accepted(site, commands),
            },
        ));
    }
    for server in SERVERS {
        let mut kinds = OF_SERVERS.to_vec();
        let mut renewals = vec![("ca", "ca.pem", "new_server")];
        if server.1 == Server::Health {
            trials.push(trial(
                server,
                "verification_can_be_switched_off",
                unverified,
            ));
        } else {
            kinds.extend(OF_CLIENTS);
            renewals.push(("client_certificate", "client.pem", "new_client"));
        }
        for (kind, commands) in kinds {
            trials.push(trial(server, &format!("{kind}_is_accepted"), |site| {
                accepted(site, commands)
            }));
        }
        for (kind, commands, words) in REFUSED {
            trials.push(trial(server, &format!("{kind}_is_refused"), |site| {
                refused(site, commands, words)
            }));
        }
        for (what, file, commands) in renewals {
            let name = format!("a_renewed_{what}_is_used_but_half_written_file_is_not");
            trials.push(trial(server, &name, |site| renewed(site, file, commands)));
        }
    }
    trials
}

fn trial(
    (label, server): (&str, Server),
    name: &str,
    test: impl FnOnce(&Site) -> Outcome + Send + 'static,
) -> Trial {
    Trial::test(format!("certificates::{label}::{name}"), move || {
        let site = Site::new(server)?;
        Ok(test(&site).map_err(|error| format!("{error}\n\n{}", site.logs()))?)
    })
}

fn accepted(site: &Site, commands: &str) -> Outcome {
    site.make(commands)?;
    let _server = site.serve()?;
    site.see_that_etcdctl_connects()?;
    let _daemon = site.daemon("")?;
    site.wait_until_leads(true)
}

fn refused(site: &Site, commands: &str, words: &str) -> Outcome {
    site.make(commands)?;
    let _running = (site.serve()?, site.daemon("")?);
    let line = site.wait_for_line("TLS: ")?;
    let error = line
        .split_once("TLS: ")
        .and_then(|(_, rest)| rest.split_once("; "));
    let (_, remedy) = error.ok_or("the error has no remedy")?;
    assert!(line.contains(words), "{line}");
    if words == NOT_TRUSTED {
        assert!(remedy.contains(site.server.ca_option()), "{line}");
    }
    assert!(!site.leads()?);
    Ok(())
}

fn unverified(site: &Site) -> Outcome {
    site.make("names=DNS:other.example; authority other; signed server other")?;
    let _running = (site.serve()?, site.daemon("health-ssl-verify: false")?);
    site.wait_until_leads(true)
}

fn renewed(site: &Site, file: &str, renewal: &str) -> Outcome {
    site.make(&format!(
        "mkdir old new; cp *.pem *.key old; cp old/* new; cd new; {renewal}"
    ))?;
    let serve = |age: &str| {
        site.make(&format!("cp {age}/server.* {age}/clients-ca.pem ."))?;
        site.serve()
    };
    let server = serve("old")?;
    let _daemon = site.daemon("")?;
    site.wait_until_leads(true)?;

    // Simulate a half-written file. The failed handshake with the new server makes the daemon
    // reload it in that state.
    site.make(&format!("head --bytes=300 new/{file} >{file}"))?;
    drop(server);
    let server = serve("new")?;
    site.wait_for_warning(file)?;
    if file == "client.pem" {
        site.make("cp new/client.pem .")?;
        site.wait_for_warning("client.key")?;
    }
    site.wait_until_leads(false)?;

    // The daemon must have kept its old certificates, so the old server must still work.
    drop(server);
    let server = serve("old")?;
    site.wait_until_leads(true)?;

    drop(server);
    site.wait_until_leads(false)?;
    site.make("cp new/* .")?;
    let _server = serve("new")?;
    site.wait_until_leads(true)
}
