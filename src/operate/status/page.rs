//! Applier: opens the local daemon's status page in a web browser.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::{Command, Stdio};

use crate::operate::{Error, write};

/// Opens the status page in a browser, or prints its URL if there is none. `listen` is the daemon's
/// `--listen` address.
///
/// # Errors
///
/// Fails if `listen` is not set, or if stdout cannot be written.
pub(crate) fn open_page(listen: Option<SocketAddr>) -> Result<(), Error> {
    let Some(listen) = listen else {
        let why = "the status page is disabled; set `listen: 127.0.0.1:8548` in the config file, or start the daemon with --listen=127.0.0.1:8548";
        return Err(Error::Refused(why.to_owned()));
    };
    let page = address(listen);
    // Without a display, xdg-open would start a text-mode browser or block.
    let has_display = ["DISPLAY", "WAYLAND_DISPLAY"]
        .iter()
        .any(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()));
    let opened = has_display && {
        let mut browser = Command::new("xdg-open");
        let browser = browser.arg(&page).stdin(Stdio::null());
        let browser = browser.stdout(Stdio::null()).stderr(Stdio::null());
        browser.spawn().is_ok()
    };
    write(&match opened {
        true => format!("opening {page}\n"),
        false => format!("no browser available; the status page is at {page}\n"),
    })?;
    Ok(())
}

/// Returns the status page's URL, with a wildcard address replaced by localhost.
fn address(mut listen: SocketAddr) -> String {
    match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => listen.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => listen.set_ip(Ipv6Addr::LOCALHOST.into()),
        IpAddr::V4(_) | IpAddr::V6(_) => {}
    }
    format!("http://{listen}/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_url_uses_localhost_for_wildcard_listen_address() {
        for (listen, page) in [
            ("127.0.0.1:8548", "http://127.0.0.1:8548/"),
            ("0.0.0.0:80", "http://127.0.0.1:80/"),
            ("[::]:8548", "http://[::1]:8548/"),
            ("192.0.2.1:8548", "http://192.0.2.1:8548/"),
        ] {
            assert_eq!(address(listen.parse().unwrap()), page);
        }
    }
}
