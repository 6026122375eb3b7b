//! Tests of the metrics, and of the names that the alerts and the dashboard use.

use std::time::Duration;

use std::path::Path;
use std::sync::Arc;

use vip_core::election::lease::{Lease, LeaseParams};
use vip_core::election::status::Phase;
use vip_elector::config::MetricsDetail;
use vip_elector::status::registry::View;
use vip_elector::status::snapshot::Snapshot;
use vip_elector::status::totals::Totals;
use vip_elector::status::{http, routes};

use super::{NOW, leader, respond_to, standby, then, view};

/// Returns the metrics in the Prometheus text format, and asserts that the OpenMetrics output has
/// the same samples.
fn metrics(view: &View) -> String {
    let plain = respond_to(view, NOW, "/metrics");
    assert_eq!(
        plain.content_type,
        "text/plain; version=0.0.4; charset=utf-8"
    );

    // Send the request that Prometheus sends.
    let head = "GET /metrics HTTP/1.1\r\naccept: application/openmetrics-text;version=1.0.0;q=0.5,text/plain;q=0.2\r\n\r\n";
    let request = http::parse(head.as_bytes()).unwrap().unwrap();
    let open = routes::answer(view.clone(), NOW, &request);
    assert_eq!(
        open.content_type,
        "application/openmetrics-text; version=1.0.0; charset=utf-8"
    );
    let (text, end) = open.body.split_at(open.body.len() - "# EOF\n".len());
    assert_eq!(end, "# EOF\n");
    // In OpenMetrics, a counter is declared without the suffix that its samples have. Everything
    // else is the same.
    let counters = |line: &&str| line.starts_with("# ") && line.contains("_total ");
    assert_eq!(text.lines().filter(counters).count(), 0);
    let samples = |text: &str| {
        text.lines()
            .filter(|line| !line.starts_with('#'))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(samples(text), samples(&plain.body));
    plain.body
}

fn summary(groups: Vec<Snapshot>) -> View {
    View {
        metrics: MetricsDetail::Summary,
        ..view(groups)
    }
}

/// Returns the value of the series `name`, which includes its labels.
fn sample(metrics: &str, name: &str) -> f64 {
    let lines = metrics.lines();
    let mut samples = lines.filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    samples.next().unwrap().parse().unwrap()
}

#[test]
fn metrics_are_served_in_prometheus_and_openmetrics_formats() {
    let view = view(vec![leader("service/pg/leader"), standby("odd \"key\"")]);
    insta::assert_snapshot!("metrics", metrics(&view));
}

#[test]
fn fresh_short_lease_is_not_counted_as_expiring() {
    let mut group = leader("a");
    let params = LeaseParams::managed(Duration::from_millis(500), group.about.lease_params.ttl());
    then(&mut group, |status| {
        status.phase = Phase::Leading(Lease::new(params, NOW))
    });
    let each = metrics(&view(vec![group.clone()]));
    assert!(sample(&each, "vip_elector_lease_seconds{group=\"a\"}") < 0.5);
    let sums = metrics(&summary(vec![group]));
    assert_eq!(sample(&sums, "vip_elector_groups_lease_runs_out"), 0.0);
}

#[test]
fn summary_metrics_aggregate_all_groups() {
    let groups = vec![leader("a"), leader("b"), standby("c")];
    insta::assert_snapshot!("summary", metrics(&summary(groups)));
}

#[test]
fn vip_reachability_metric_is_omitted_while_reachability_is_unknown() {
    let name = "vip_elector_address_answers{group=\"a\"}";
    for (answers, expected, sum) in [
        (None, None, 0),
        (Some(true), Some("1"), 0),
        (Some(false), Some("0"), 1),
    ] {
        let mut group = standby("a");
        group.about.vips = leader("a").about.vips;
        then(&mut group, |status| status.address_answers = answers);
        let text = metrics(&view(vec![group.clone()]));
        let output = text.lines().find_map(|line| line.strip_prefix(name));
        assert_eq!(output.map(str::trim), expected);
        let text = metrics(&summary(vec![group]));
        assert!(text.contains(&format!("\nvip_elector_groups_unanswered {sum}\n")));
    }
}

#[test]
fn summary_metrics_do_not_grow_with_group_count() {
    let many = (0..1000).map(|number| leader(&number.to_string()));
    let [one, many] = [vec![leader("a")], many.collect()].map(|groups| metrics(&summary(groups)));
    assert_eq!(one.lines().count(), many.lines().count());
    assert!(many.len() < 12_000, "{}", many.len());
    let name = r#"vip_elector_groups{role="leader"}"#;
    assert_eq!([sample(&one, name), sample(&many, name)], [1.0, 1000.0]);
}

#[test]
fn shortest_lease_metric_is_omitted_if_this_host_is_not_a_leader() {
    for groups in [Vec::new(), vec![standby("a")]] {
        let text = metrics(&summary(groups));
        assert!(!text.contains("\nvip_elector_shortest_lease_left_seconds"));
    }
}

#[test]
fn summary_counters_do_not_decrease_when_group_is_removed() {
    let [gone, stays] = ["gone", "stays"].map(leader);
    let before = summary(vec![gone.clone(), stays.clone()]);
    let after = View {
        gone: Arc::new(Totals::of([gone.counted()])),
        ..summary(vec![stays])
    };
    let grows = |line: &&str| {
        ["_total", "_bucket", "_sum", "_count"]
            .iter()
            .any(|end| line.contains(end))
    };
    let [before, after] = [before, after].map(|view| metrics(&view));
    let [before, after] =
        [&before, &after].map(|text| text.lines().filter(grows).collect::<Vec<_>>());
    assert!(before.len() > 40, "{before:?}");
    assert_eq!(before, after);
}

#[test]
fn alerts_and_dashboard_use_only_existing_metrics() {
    let metrics = [view, summary].map(|view| metrics(&view(vec![leader("a")])));
    let metrics = metrics.concat();
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let known = |name: &str| {
        metrics.lines().any(|line| {
            line.split(|letter| !is_part(letter))
                .any(|word| word == name)
        })
    };
    let place = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/monitoring");
    let read = |name: &str| std::fs::read_to_string(place.join(name)).unwrap();
    let (alerts, tests, dashboard) = (
        read("alerts.yml"),
        read("alerts.test.yml"),
        read("dashboard.json"),
    );
    for text in [&alerts, &tests, &dashboard] {
        let names: Vec<_> = text
            .split(|letter| !is_part(letter))
            .filter(|word| word.starts_with("vip_elector_"))
            .collect();
        assert!(names.len() > 10);
        for name in names {
            assert!(known(name), "there is no {name}");
        }
    }
    let alerts: Vec<_> = alerts
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "))
        .collect();
    assert!(alerts.len() > 10);
    for alert in alerts {
        assert!(
            tests.contains(&format!("alertname: {alert}")),
            "{alert} is not tried"
        );
    }
}
