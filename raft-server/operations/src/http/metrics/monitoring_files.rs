//! Compares the files for Prometheus and Grafana with the metrics page and with the documents.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::scrape::sample_page;

/// The labels that the scrape configuration gives to every series.
const TARGET_LABELS: &[&str] = &["cluster", "instance", "job"];

/// The operators of PromQL that are followed by a list of labels.
const GROUPINGS: &[&str] = &["by", "on", "group_left"];

/// The other words of PromQL that are not followed by a parenthesis.
const KEYWORDS: &[&str] = &["and", "or", "unless", "offset", "bool", "group_left"];

/// The labels of each metric.
type Metrics = BTreeMap<String, BTreeSet<String>>;

#[test]
fn alerts_use_metrics_and_labels_that_exist() {
    let metrics = metrics();
    for (name, rule) in alerts() {
        let query = rule.split_once("expr:").unwrap().1.split_once("\n        for:").unwrap().0;
        let shown = between(&rule, "$labels.", " ");
        assert_eq!(unknown_names(query, &shown, &metrics), [""; 0], "{name}");
    }
}

#[test]
fn dashboard_uses_metrics_and_labels_that_exist() {
    let metrics = metrics();
    let dashboard: Value =
        serde_json::from_str(&read("raft-server/monitoring/grafana.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let targets: Vec<_> =
        panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten().collect();
    assert!(targets.len() > 20);
    for target in targets {
        let query = target["expr"].as_str().unwrap();
        let shown = between(target["legendFormat"].as_str().unwrap(), "{{", "}}");
        assert_eq!(unknown_names(query, &shown, &metrics), [""; 0], "{query}");
        assert!(query.contains("cluster=\"$cluster\""), "{query} mixes clusters");
    }
}

#[test]
fn every_alert_is_documented_and_leads_to_a_heading() {
    let document = read("docs/operating/alerts.md");
    for (name, rule) in alerts() {
        assert!(rule.contains("summary: "), "{name}");
        let severity = between(&rule, "severity: ", "\n")[0];
        let runbook = between(&rule, "runbook: docs/", "\n")[0];
        let runbook = runbook
            .strip_prefix("operating/")
            .map_or_else(|| format!("../{runbook}"), String::from);
        // The links of the document are checked with those of all documents.
        let row =
            document.lines().find(|row| row.starts_with(&format!("| `{name}` | {severity} ")));
        assert!(row.is_some_and(|row| row.contains(&format!("]({runbook})"))), "{name}: {row:?}");
    }
}

#[test]
fn mistyped_names_are_found() {
    let query =
        "sum by (too) (rate(raft_terms{job=\"a\"}[5m])) > raft_term{To=\"2\"} offset 1m or up";
    assert_eq!(unknown_names(query, &["node"], &metrics()), ["raft_terms", "To", "too", "node"]);
}

fn read(file: &str) -> String {
    std::fs::read_to_string(raft_server_fixtures::document::path(file)).unwrap()
}

/// The name and the text of each rule.
fn alerts() -> Vec<(String, String)> {
    let text = read("raft-server/monitoring/alerts.yml");
    let rules = text.split("- alert: ").skip(1).map(|rule| rule.split_once('\n').unwrap());
    let alerts: Vec<_> = rules.map(|(name, rule)| (name.to_owned(), rule.to_owned())).collect();
    assert!(alerts.len() > 10);
    alerts
}

/// The metrics of the page, and the one that Prometheus adds.
fn metrics() -> Metrics {
    let mut metrics = Metrics::from([("up".to_owned(), BTreeSet::new())]);
    for sample in sample_page().lines().filter(|line| !line.starts_with('#')) {
        let (name, rest) = sample.split_at(sample.find(['{', ' ']).unwrap());
        let labels = labels_of_selector(rest).into_iter().map(str::to_owned);
        metrics.entry(name.to_owned()).or_default().extend(labels);
    }
    metrics
}

/// The metrics of a query that do not exist, and the labels, of the query or `shown` with its
/// result, that its metrics lack.
fn unknown_names<'a>(query: &'a str, shown: &[&'a str], metrics: &Metrics) -> Vec<&'a str> {
    let is_in_word = |char: char| char.is_ascii_alphanumeric() || "_$".contains(char);
    let mut unknown = Vec::new();
    let mut grouped = Vec::new();
    let mut available = TARGET_LABELS.to_vec();
    let mut rest = query;
    while let Some(start) = rest.find(is_in_word) {
        let from_word = &rest[start..];
        let length = from_word.find(|char| !is_in_word(char)).unwrap_or(from_word.len());
        let word = &from_word[..length];
        rest = from_word[length..].trim_start();
        let is_function = rest.starts_with('(') || rest.starts_with("by ");
        if GROUPINGS.contains(&word) && rest.starts_with('(') {
            let (list, after) = rest[1..].split_once(')').unwrap();
            grouped.extend(list.split(',').map(str::trim).filter(|label| !label.is_empty()));
            rest = after;
        } else if word.starts_with(char::is_alphabetic) && !is_function && !KEYWORDS.contains(&word)
        {
            let own: Vec<_> = metrics.get(word).into_iter().flatten().map(String::as_str).collect();
            unknown.extend((!metrics.contains_key(word)).then_some(word));
            let is_known = |label: &&str| own.contains(label) || TARGET_LABELS.contains(label);
            unknown.extend(labels_of_selector(rest).into_iter().filter(|label| !is_known(label)));
            available.extend(own);
            if rest.starts_with('{') {
                rest = rest.split_once('}').unwrap().1;
            }
        }
    }
    unknown.extend(grouped.iter().chain(shown).filter(|label| !available.contains(label)));
    unknown
}

/// The labels in the braces with which the text begins, if it does.
fn labels_of_selector(text: &str) -> Vec<&str> {
    let Some((matchers, _)) = text.strip_prefix('{').and_then(|text| text.split_once('}')) else {
        return Vec::new();
    };
    matchers.split(',').filter_map(|matcher| matcher.trim().split(['=', '!']).next()).collect()
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> Vec<&'a str> {
    text.split(before).skip(1).filter_map(|rest| rest.split(after).next()).collect()
}
