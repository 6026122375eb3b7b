//! Tests how Consul endpoint addresses are parsed, and the error messages for invalid ones.

use super::Host;

/// Returns the address of the Consul that the host uses.
fn address(host: &Host) -> String {
    let described = host.good().describe();
    let mut lines = described.lines();
    let line = lines.find_map(|line| line.strip_prefix("addr: "));
    let address = line.and_then(|line| line.split_whitespace().next());
    address.expect("an address is shown").to_owned()
}

/// Returns two hosts with `text` as their Consul address: one sets it with `--addr`, the other with
/// `CONSUL_HTTP_ADDR`.
fn hosts_with_addr(text: &str) -> [Host; 2] {
    [
        Host::minimal("").argument(format!("--addr={text}")),
        Host::minimal("").variable("CONSUL_HTTP_ADDR", text),
    ]
}

#[test]
fn valid_consul_addresses_are_normalised_to_urls() {
    for (text, expected) in [
        ("consul", "http://consul"),
        ("consul:8500", "http://consul:8500"),
        ("my_consul.example.:8500", "http://my_consul.example.:8500"),
        ("HTTPS://Consul:8501", "https://consul:8501"),
        ("10.20.30.40:8500", "http://10.20.30.40:8500"),
        ("http://[::1]:8500", "http://[::1]:8500"),
        ("http://http:8500", "http://http:8500"),
        ("https://proxy/consul", "https://proxy/consul"),
        ("http://http/consul", "http://http/consul"),
        ("unix:///run/consul@1.sock", "unix:///run/consul@1.sock"),
    ] {
        for host in hosts_with_addr(text) {
            assert_eq!(address(&host), expected);
        }
    }
}

#[test]
fn invalid_consul_address_is_rejected_with_advice() {
    let decimal = "use four decimal numbers without leading zeros, like 10.20.30.40";
    let forms = "use host:port, http://host:port, https://host:port or unix:///path";
    let brackets = "without brackets; write it like http://[2001:db8::1]:8500";
    for (text, advice) in [
        ("http://010.020.030.040:8500", decimal),
        ("127.1:8500", decimal),
        ("http://0x7f000001:8500", decimal),
        ("http://2130706433", decimal),
        ("http://%31%32%37.0.0.1", decimal),
        ("10.0.0.256:8500", forms),
        ("8500", "use http://127.0.0.1:8500"),
        (":8500", "use http://127.0.0.1:8500"),
        ("https://:8501", "use https://127.0.0.1:8501"),
        ("/var/run/consul.sock", "use unix:///var/run/consul.sock"),
        ("unix:/run/consul.sock", "use unix:///run/consul.sock"),
        ("unix://run/consul.sock", "use unix:///path/to/socket"),
        ("http//consul:8500", "use http://consul:8500"),
        ("https:/consul:8501", "use https://consul:8501"),
        ("http://http://consul:8500", "use http://consul:8500"),
        ("http://https://consul:8501", "use https://consul:8501"),
        (
            "http://unix:///run/consul.sock",
            "use unix:///run/consul.sock",
        ),
        ("http:///consul:8500", forms),
        ("//consul:8500", forms),
        ("http:consul:8500", forms),
        ("http:\\\\consul:8500", forms),
        ("http://con\tsul:8500", forms),
        ("http://$CONSUL:8500", forms),
        ("http://consul..example:8500", forms),
        ("http://consul:0", forms),
        ("::1", brackets),
        ("http://2001:db8::1:8500", brackets),
        ("http://{{consul}}:8500", "replace it with the value"),
    ] {
        for host in hosts_with_addr(text) {
            let refusal = host.refusal();
            let output = refusal.ends_with(advice) || refusal.contains(&format!("{advice}: "));
            assert!(output, "{text}: {refusal}");
        }
    }
}

/// A URL path in `dcs-endpoints` is ignored to match vip-manager, which does not support a proxy in
/// front of Consul.
#[test]
fn url_path_is_ignored_in_dcs_endpoints_but_kept_in_consul_address() {
    let (proxy, plain) = ("http://127.0.0.1:8500/v1/kv", "http://127.0.0.1:8500");
    let by_file = Host::minimal(&format!("dcs-endpoints: {proxy}\n"));
    let by_variable = Host::minimal("").variable("VIP_DCS_ENDPOINTS", proxy);
    for host in [by_file, by_variable] {
        assert_eq!(address(&host), plain);
        let warnings = super::warnings(&host.good());
        assert!(
            warnings.contains("`addr` under `vip-elector:`"),
            "{warnings}"
        );
    }
    let slash = Host::minimal(&format!("dcs-endpoints: {plain}/\n")).good();
    assert_eq!(super::warnings(&slash), "");
    for host in [
        Host::minimal(&format!("vip-elector: {{addr: \"{proxy}\"}}\n")),
        Host::minimal("").argument(format!("--addr={proxy}")),
        Host::minimal("").variable("CONSUL_HTTP_ADDR", proxy),
    ] {
        assert_eq!(address(&host), proxy);
        assert_eq!(super::warnings(&host.good()), "");
    }
}
