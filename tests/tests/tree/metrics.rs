//! `docs/reference/metrics.md` lists the metrics that the rules and the dashboards use. With `URSULA_UPDATE_DOCS` in the
//! environment, the test writes its tables from what the servers expose.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use ursula_tests::{Http, Server, address_of, eventually};

/// The files that choose the metrics of the page.
const USERS: [&str; 5] = [
    "compose/grafana/dashboards/internals.json",
    "compose/grafana/dashboards/overview.json",
    "compose/prometheus/alerts.yml",
    "compose/prometheus/queues.yml",
    "deploy/keda/workers.yaml",
];

/// What a page of metrics says about one of them.
#[derive(Default)]
struct Metric {
    kind: String,
    help: String,
    labels: BTreeSet<String>,
}

impl Metric {
    /// The meaning, and the limit of a queue.
    fn meaning(&self) -> (&str, &str) {
        let help = self.help.trim_end_matches('.');
        help.split_once("; limit ").unwrap_or((help, ""))
    }
}

/// Fetches the metrics of a process, by name.
fn fetch(url: &str) -> BTreeMap<String, Metric> {
    let text = Http::connect(url).request("GET", address_of(url).1, &[], "").text();
    let mut metrics: BTreeMap<String, Metric> = BTreeMap::new();
    for line in text.lines() {
        if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
            help.clone_into(&mut metrics.entry(name.to_owned()).or_default().help);
        } else if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            kind.clone_into(&mut metrics.entry(name.to_owned()).or_default().kind);
        } else if let Some((name, labels)) = line.split_once('{') {
            let known = ["", "_bucket", "_sum", "_count"]
                .iter()
                .find_map(|end| name.strip_suffix(end).filter(|name| metrics.contains_key(*name)));
            let metric = metrics.get_mut(known.expect("a type comes first")).expect("it is known");
            let names = labels.split(',').filter_map(|label| label.split_once("=\"")).map(|(name, _)| name.to_owned());
            metric.labels.extend(names.filter(|name| name != "le"));
        }
    }
    metrics
}

fn table<'a>(metrics: impl IntoIterator<Item = (&'a String, &'a Metric)>) -> String {
    let row = |(name, metric): (&String, &Metric)| {
        let (meaning, limit) = metric.meaning();
        let code = |text: &str| if text.is_empty() { String::new() } else { format!("`{text}`") };
        let labels: Vec<String> = metric.labels.iter().map(|label| code(label)).collect();
        let limit = if limit.contains('_') && !limit.contains(' ') { code(limit) } else { limit.to_owned() };
        format!("| `{name}` | {} | {} | {meaning} | {limit} |\n", metric.kind, labels.join(", "))
    };

    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let users = USERS.map(|file| fs::read_to_string(root.join(file)).expect("a file")).concat();
    let rows: String = metrics.into_iter().filter(|(name, _)| users.contains(*name)).map(row).collect();

    format!("\n| metric | type | labels | meaning | limit |\n|---|---|---|---|---|\n{rows}")
}

fn table_of(metrics: &BTreeMap<String, Metric>, prefix: &str) -> String {
    table(metrics.iter().filter(|(name, _)| name.starts_with(prefix)))
}

#[test]
fn every_metric_has_a_help_text_and_those_in_use_are_documented() {
    let server = Server::dev();
    assert_eq!(server.request("PUT", "/v1/stream/counted", &[("Content-Type", "text/plain")], "x").status, 201);
    // A fold has series once it has run.
    assert_eq!(server.request("PUT", "/default/__ds/folds/count?prefix=", &[], "count").status, 201);
    assert_eq!(server.request("PUT", "/v1/stream/folded", &[("Content-Type", "application/json")], "1").status, 201);
    assert_eq!(server.request("GET", "/v1/stream/folded/state", &[], "").status, 200);
    // A scrape starts the survey of buckets for the next one.
    let gateway = eventually("the stored bytes", || {
        Some(fetch(&server.gateway_metrics_url)).filter(|all| all.contains_key("ursula_gateway_bucket_stored_bytes"))
    });
    let node = fetch(&server.node_metrics_url);
    let shared = gateway.iter().filter(|(name, _)| node.contains_key(*name));
    let parts = [
        ("gateway", table_of(&gateway, "ursula_gateway_")),
        ("node", table_of(&node, "ursula_node_")),
        ("both", table(shared)),
    ];

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/metrics.md");
    let page = fs::read_to_string(&path).expect("the page");
    let mut expected = page.clone();
    for (name, table) in parts {
        let begin = format!("<!-- {name}: generated -->\n");
        let (before, rest) = expected.split_once(&begin).expect("the mark before the table");
        let (_, after) = rest.split_once("\n<!-- end -->").expect("the mark after the table");
        expected = format!("{before}{begin}{table}\n<!-- end -->{after}");
    }
    if std::env::var_os("URSULA_UPDATE_DOCS").is_some() {
        fs::write(&path, &expected).expect("the page can be written");
    }
    for (name, metric) in gateway.iter().chain(&node) {
        assert!(!metric.help.is_empty(), "{name} has no help text");
    }
    for (own, other, prefix) in [(&gateway, &node, "ursula_gateway_"), (&node, &gateway, "ursula_node_")] {
        for name in own.keys().filter(|name| !other.contains_key(*name)) {
            assert!(name.starts_with(prefix), "{name} lacks the prefix of its tier");
        }
    }

    let is_updated = fs::read_to_string(&path).expect("the page") == expected;
    assert!(is_updated, "docs/reference/metrics.md is out of date: run this test with URSULA_UPDATE_DOCS=1");
    rules_have_the_documented_limits(&gateway.into_iter().chain(node).collect());
}

/// The recording rules of `compose` divide the length of a queue by its limit.
fn rules_have_the_documented_limits(metrics: &BTreeMap<String, Metric>) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../compose/prometheus/queues.yml");
    let rules = fs::read_to_string(path).expect("the rules");
    let expressions: Vec<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("expr: ")).collect();
    assert!(!expressions.is_empty());
    for expression in expressions {
        let (queue, limit) = expression.rsplit_once(" / ").expect("a share");
        let name = queue.rsplit('(').next().expect("a name").trim_end_matches(')');
        let factors: Result<Vec<u64>, _> = limit.trim_matches(['(', ')']).split(" * ").map(str::parse).collect();
        let limit = factors.map_or_else(|_| limit.to_owned(), |factors| factors.iter().product::<u64>().to_string());
        let documented = metrics.get(name).unwrap_or_else(|| panic!("there is no metric {name}")).meaning().1;
        assert!(
            documented.split(' ').any(|word| word == limit),
            "{name}: {limit} in a rule, {documented:?} in its help"
        );
    }
}
