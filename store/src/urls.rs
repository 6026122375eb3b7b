//! Pure: removes the secrets that URLs may carry from the output of checks and hooks.

/// Replaces a URL's host if the host cannot be told apart from a password.
const HIDDEN: &str = "***";

const QUOTES: [char; 3] = ['"', '\'', '`'];

/// Characters at the end of a URL that belong to the sentence around it.
const PUNCTUATION: [char; 9] = ['"', '\'', '`', ')', '>', ':', ';', ',', '.'];

/// Cuts every URL in `text` to its scheme, host and port. Call this before shortening the text,
/// because the start of a password can look like a host.
///
/// A malformed or truncated URL becomes `scheme://***`, and the rest of its line is dropped. Its
/// password may contain spaces, and an error message may repeat parts of the URL, as Go's
/// `invalid port ":pass" after host` does.
pub fn cut_urls(text: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    for mut rest in text.split_inclusive('\n') {
        while let Some((before, url)) = rest.split_once("://") {
            let (host, after) = split_host(url, opening_quote(before))
                .unwrap_or_else(|| (HIDDEN, &url[url.trim_end().len()..]));
            kept.extend([before, "://", host]);
            rest = after;
        }
        kept += rest;
    }
    kept
}

/// Returns the quotation mark, if any, before the scheme with which `before` ends.
fn opening_quote(before: &str) -> Option<char> {
    let is_of_scheme = |c: char| c.is_ascii_alphanumeric() || "+-.".contains(c);
    let previous = before.trim_end_matches(is_of_scheme).chars().next_back();
    previous.filter(|c| QUOTES.contains(c))
}

/// Takes the part of a line that follows `://`, and returns the URL's host and port, and the text
/// after the URL. Returns `None` if the URL is malformed or truncated.
fn split_host(line: &str, quote: Option<char>) -> Option<(&str, &str)> {
    let (word, following) = line.split_at(line.find(char::is_whitespace).unwrap_or(line.len()));
    let following = following.split("://").next().unwrap_or_default();
    // A query that contains spaces extends to the closing quotation mark.
    let open_quote = quote.filter(|quote| word.contains('?') && !word.contains(*quote));
    let more = open_quote.and_then(|quote| following.find(quote));
    let url = line[..word.len() + more.unwrap_or(0)].trim_end_matches(PUNCTUATION);
    let after = &line[url.len()..];

    let (authority, path) = url.split_at(url.find(['/', '?', '#']).unwrap_or(url.len()));
    let host = authority.rsplit('@').next().unwrap_or_default();
    // `user:12 34@host` and `user:12...` both begin like a host with a port.
    let may_have_space = authority.contains(':') && url == word && following.contains('@');
    let is_truncated = after.trim_start_matches(':').starts_with("...");
    if path.is_empty() && (may_have_space || is_truncated) || !is_host_and_port(host) {
        return None;
    }
    // `user:12/34@host` has either a slash in its password, or an `@` in its path.
    Some((if path.contains('@') { HIDDEN } else { host }, after))
}

/// Returns whether `text` is a host name or an IP address, with an optional port. The host may be
/// empty, as in `unix:///run/socket`.
fn is_host_and_port(text: &str) -> bool {
    let host = match text.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        Some(_) | None => text,
    };
    let consists_of = |text: &str, signs: &str| {
        text.chars()
            .all(|c| c.is_alphanumeric() || signs.contains(c))
    };
    match host.strip_prefix('[').and_then(|ip| ip.strip_suffix(']')) {
        Some(ip) => consists_of(ip, ":.%"),
        None => host == HIDDEN || consists_of(host, "-._"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_cut(cases: &[(&str, &str)]) {
        for (text, expected) in cases {
            assert_eq!(cut_urls(text), *expected, "{text}");
            assert_eq!(cut_urls(expected), *expected, "cut twice: {text}");
        }
    }

    #[test]
    fn url_is_cut_to_scheme_host_and_port() {
        assert_cut(&[
            (
                "HTTP GET http://u:pw@127.0.0.1:9000/up?token=t: 404 Output: ask a@b.org",
                "HTTP GET http://127.0.0.1:9000: 404 Output: ask a@b.org",
            ),
            (
                r#"Get "https://u:***@[::1]:443/up#t": refused"#,
                r#"Get "https://[::1]:443": refused"#,
            ),
            ("https://hooks.example/T0/secret", "https://hooks.example"),
            ("redis://:pw@db, ftp://t@[::1].", "redis://db, ftp://[::1]."),
            ("(http://a?next=http://b/secret) x", "(http://a) x"),
            ("jdbc:mysql://db/x?password=pw ü", "jdbc:mysql://db ü"),
            ("unix:///run/x.sock?t=1 is down", "unix:// is down"),
            (r#"Get "http://a/?t=x y": EOF"#, r#"Get "http://a": EOF"#),
            ("http://a/up?token=abc…", "http://a"),
        ]);
    }

    #[test]
    fn text_without_secrets_is_unchanged() {
        for text in [
            "",
            "root@web1: a/b?c\n\n",
            "://",
            "HTTP GET http://web:80: 503 Output: ask a@b.org",
            r#"said "http://web is down", 2 times in a row"#,
        ] {
            assert_eq!(cut_urls(text), text);
        }
    }

    #[test]
    fn password_with_odd_characters_is_removed() {
        assert_cut(&[
            ("http://u:p@w\"'),ä@web/up: 503", "http://web: 503"),
            ("http://u:12/34@web/up: 503", "http://***: 503"),
            ("http://to/ken@web: 503", "http://***: 503"),
            ("http://web/?mail=a@secret.org: 503", "http://***: 503"),
            ("http://u:p?w#x@web/up: 503\nnext", "http://***\nnext"),
            ("http://u:p w@web/up?t=1: 503", "http://***"),
            ("http://u:12 34@web/up?t=1: 503", "http://***"),
            ("http://u:p@w x@web/up?t=1: 503", "http://***"),
            ("sqlserver://db;password=pw", "sqlserver://***"),
            (
                r#"parse "http://u:pa/ss@web": invalid port ":pa" after host"#,
                r#"parse "http://***"#,
            ),
        ]);
    }

    #[test]
    fn truncated_url_reveals_no_part_of_its_credentials() {
        for url in ["http://771:772@web:80/773?t=774", "http://77token@web/"] {
            for end in 0..=url.len() {
                for mark in ["…", "..."] {
                    let cut = cut_urls(&format!("{}{mark}", &url[..end]));
                    assert!(!cut.contains('7'), "{cut}");
                }
            }
        }
        assert_cut(&[("http://probe:hunt", "http://***")]);
    }
}
