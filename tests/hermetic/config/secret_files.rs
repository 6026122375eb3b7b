//! Tests of files that hold a token, or a user and a password: how they are read, and why they are
//! refused.

use secrecy::{ExposeSecret, SecretString};
use vip_store::access::Access;

use super::Host;

/// Returns the secret in the file that `flag` names, or why it is refused.
fn read(flag: &str, bytes: &[u8], of: fn(Access) -> Option<SecretString>) -> String {
    let host = Host::minimal("")
        .argument(format!("{flag}=/s"))
        .file("/s", bytes);
    match host.load() {
        Ok(config) => of(config.access)
            .expect("a secret")
            .expose_secret()
            .to_owned(),
        Err(problems) => problems.to_string(),
    }
}

#[test]
fn token_file_must_contain_only_bare_token() {
    let file = |holds: &str| {
        format!(
            "token-file \"/s\" (flag --token-file) contains {holds}; write only the value into the file"
        )
    };
    let (assignment, json) = (
        file("a NAME=value assignment"),
        file("JSON, or a value in quotes"),
    );
    for (bytes, expected) in [
        (&b"t0k-en\r\n"[..], "t0k-en"),
        (b"\xef\xbb\xbft0k-en\r\n", "t0k-en"),
        (b"\xff\xfet\x000\0k\0\n\0", "t0k"),
        (b"dG9rZW4=", "dG9rZW4="),
        (b"TOKEN==", "TOKEN=="),
        (b"x7=kL9", "x7=kL9"),
        (b"CONSUL_HTTP_TOKEN=t0k-en\n", &assignment),
        (
            b"# for consul\nexport CONSUL_HTTP_TOKEN=\"t0k-en\"\n",
            &assignment,
        ),
        (b"{\"SecretID\": \"t0k-en\"}", &json),
        (b"{\n  \"SecretID\": \"t0k-en\"\n}\n", &json),
        (b"[\"t0k-en\"]", &json),
        (b"\"t0k-en\"\n", &json),
    ] {
        let token = read("--token-file", bytes, |access| access.token);
        assert_eq!(token, expected, "{}", String::from_utf8_lossy(bytes));
    }
}

/// Basic authentication is base64-encoded (RFC 7617), so a password may contain characters that a
/// plain HTTP header cannot.
#[test]
fn http_password_may_contain_non_ascii_characters() {
    let no_line =
        "http-auth-file \"/s\" (flag --http-auth-file) cannot be sent; write one line of text";
    for (bytes, expected) in [
        ("user:päss\n".as_bytes(), "user:päss"),
        ("\u{feff}user:päss".as_bytes(), "user:päss"),
        (b"\xff\xfeu\0:\0\xe4\0", "u:ä"),
        (b"USER:a=b", "USER:a=b"),
        (b"user:a\x07b", no_line),
        (b"user\npass", no_line),
    ] {
        let auth = read("--http-auth-file", bytes, |access| access.http_auth);
        assert_eq!(auth, expected, "{}", String::from_utf8_lossy(bytes));
    }
    let variable = |value| Host::minimal("").variable("CONSUL_HTTP_AUTH", value);
    let auth = variable("user:päss").good().access.http_auth;
    assert_eq!(auth.expect("a password").expose_secret(), "user:päss");
    // U+FFFD means that the environment variable contained invalid UTF-8, so the value is rejected.
    variable("user:p\u{fffd}ss").refusal();
}
