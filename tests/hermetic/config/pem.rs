//! Tests PEM files with unusual encodings and formatting. Each must be either read completely, or
//! rejected with a line number.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use secrecy::ExposeSecret;

use super::{Host, PEM_CA, PEM_CERTIFICATE, PEM_KEY, PEM_UNRELATED};

fn utf16(text: &str) -> Vec<u8> {
    let units = std::iter::once(0xfeff).chain(text.encode_utf16());
    units.flat_map(u16::to_le_bytes).collect()
}

fn ca(pem: impl AsRef<[u8]>) -> Host {
    Host::minimal("").argument("--ca-file=/ca").file("/ca", pem)
}

#[test]
fn ca_bundle_is_read_completely_in_any_encoding() {
    let two = format!("{PEM_CA}{PEM_UNRELATED}");
    let commented = format!(
        "# {}\n{two}",
        PEM_CA.lines().collect::<Vec<_>>().join("\n# ")
    );
    for (bundle, kind) in [
        (two.clone().into_bytes(), "plain"),
        (
            format!("\u{feff}{two}").into_bytes(),
            "with a byte-order mark",
        ),
        (utf16(&two), "of Windows"),
        (
            two.replace('\n', "\r\n").into_bytes(),
            "with other ends of lines",
        ),
        (
            two.replace('\n', "\r").into_bytes(),
            "with the oldest ends of lines",
        ),
        (commented.into_bytes(), "with one that was taken out"),
        (
            [b"# Gr\xfc\xdfe\n", two.as_bytes()].concat(),
            "with a remark in Latin-1",
        ),
    ] {
        let config = ca(bundle).good();
        let [roots] = &config.access.tls.roots[..] else {
            panic!("{kind}: one file is one text");
        };
        let certificates = CertificateDer::pem_slice_iter(roots);
        assert_eq!(certificates.filter(Result::is_ok).count(), 2, "{kind}");
    }
}

#[test]
fn malformed_pem_block_is_rejected_with_line_number() {
    let second = PEM_CA.lines().count() + 1;
    let own_line = |line| format!("-----` in line {line}; put that marker on its own line");
    let glued = format!("{}{PEM_UNRELATED}", PEM_CA.trim_end());
    let indented = format!("{PEM_CA}  {}", PEM_UNRELATED.replace('\n', "\n  "));
    let marked = format!("{PEM_CA}\u{feff}{PEM_UNRELATED}");
    let trusted = PEM_UNRELATED.replace(" CERTIFICATE", " TRUSTED CERTIFICATE");
    let mixed = format!("{PEM_CA}{trusted}");
    for (pem, expected) in [
        (&glued, own_line(second - 1)),
        (&indented, own_line(second)),
        (&marked, own_line(second)),
        (&PEM_CA.replace('\n', ""), own_line(1)),
        (
            &mixed,
            format!("a certificate in an OpenSSL-specific format at line {second};"),
        ),
        (&trusted, "openssl x509 -in OLD -out NEW".to_owned()),
    ] {
        let client = Host::minimal("")
            .argument("--client-cert=/cert")
            .argument("--client-key=/key")
            .file("/cert", pem)
            .file("/key", PEM_KEY);
        for refusal in [ca(pem).refusal(), client.refusal()] {
            assert!(refusal.contains(&expected), "{expected}: {refusal}");
        }
    }
    let directory = |pem: &str| {
        Host::minimal("")
            .argument("--ca-path=/ca")
            .file("/ca/1.pem", PEM_CA)
            .file("/ca/2.pem", pem)
    };
    let refusal = directory(&glued).refusal();
    assert!(refusal.contains("\"/ca/2.pem\""), "{refusal}");
    // In a CA directory, OpenSSL's `TRUSTED CERTIFICATE` files are skipped. Directories such as
    // /etc/pki/tls/certs also contain them in the standard format.
    assert_eq!(directory(&trusted).good().access.tls.roots.len(), 1);
}

#[test]
fn private_key_is_read_from_file_with_bom_or_utf16() {
    let host = |key: &[u8]| {
        Host::minimal("")
            .argument("--client-cert=/cert")
            .argument("--client-key=/key")
            .file("/cert", PEM_CERTIFICATE)
            .file("/key", key)
    };
    for key in [format!("\u{feff}{PEM_KEY}").into_bytes(), utf16(PEM_KEY)] {
        let identity = host(&key)
            .good()
            .access
            .tls
            .identity
            .expect("a client certificate");
        assert_eq!(identity.key.expose_secret(), PEM_KEY);
    }
    let glued = format!("{}{PEM_KEY}", PEM_CERTIFICATE.trim_end());
    let line = PEM_CERTIFICATE.lines().count();
    let refusal = host(glued.as_bytes()).refusal();
    assert!(
        refusal.contains(&format!(
            "-----` in line {line}; put that marker on its own line"
        )),
        "{refusal}"
    );
}
