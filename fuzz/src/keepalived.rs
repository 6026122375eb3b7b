//! Fuzzes the `keepalived.conf` parser of `vip-elector import`.

use vip_elector::cli;
use vip_elector::config::{Sources, load};
use vip_elector::setup::import_bytes;

/// A password that is put into `auth_pass` lines before and after every input. It must not appear
/// in any output.
const PASSWORD: &str = "7ac1e0c4secret";

pub(crate) fn take(input: &[u8]) {
    // Skip inputs that contain the password themselves, which the fuzzer can learn from string
    // comparisons.
    if String::from_utf8_lossy(input).contains("7ac1") {
        return;
    }
    let secret = format!("\n\nauth_pass {PASSWORD}\n");
    let output = match import_bytes(&[secret.as_bytes(), input, secret.as_bytes()].concat()) {
        Ok(files) => {
            files.iter().for_each(|file| assert_accepted(file));
            files
        }
        Err(problems) => vec![problems],
    };
    assert!(!output.is_empty());
    for text in output {
        assert!(!text.contains(PASSWORD), "a password is shown");
        assert!(
            !text.contains(|it: char| it.is_control() && it != '\n'),
            "{text:?}"
        );
    }
}

fn assert_accepted(file: &str) {
    let cli = cli::parse(["vip-elector", "--config=/0"].map(Into::into)).expect("a known flag");
    let sources = Sources {
        environment: &|_| None,
        read: &|_| Ok(file.into()),
        list: &|_| Ok(Vec::new()),
        interface_exists: &|_| true,
        networks: &[],
        host_name: "lb1",
    };
    if let Err(problems) = load(&cli.flags, &sources) {
        panic!("{problems}\n{file}");
    }
}
