//! The listed mistakes fit the sources, and the document names every one that no test finds.

use std::collections::BTreeMap;
use std::fs;

use super::{report, root};

const LIST: &str = "raft-testkit/mutants/missed.toml";
const CHANGES: &str = "raft-testkit/mutants/mutants.toml";
const DOCUMENT: &str = "docs/testing.md";

#[test]
fn reasons_why_no_test_finds_a_mistake_are_in_the_document() {
    let list = fs::read_to_string(root().join(LIST)).unwrap();
    let list: BTreeMap<String, BTreeMap<String, String>> = toml::from_str(&list).unwrap();
    let document = fs::read_to_string(root().join(DOCUMENT)).unwrap();
    let reasons = list.values().flat_map(BTreeMap::values);
    let missing = reasons.filter(|reason| !document.contains(&format!("| {reason} |")));
    let missing: Vec<_> = missing.map(|reason| format!("{DOCUMENT}: | {reason} |")).collect();
    report("reasons that the document does not have", &missing);
}

/// `make mutants-listed` replaces texts of the sources, which each must have once.
#[test]
fn listed_mistakes_fit_the_sources() {
    let list = fs::read_to_string(root().join(CHANGES)).unwrap();
    let list: toml::Table = toml::from_str(&list).unwrap();
    let changes = list["changes"].as_array().unwrap();
    let text_of = |change: &toml::Value, key: &str| change[key].as_str().unwrap().to_owned();
    let unfit = changes.iter().filter_map(|change| {
        let (file, original) = (text_of(change, "file"), text_of(change, "original"));
        let source = fs::read_to_string(root().join(&file)).unwrap_or_default();
        let count = source.matches(&original).count();
        (count != 1).then(|| format!("{file} has this {count} times instead of once: {original}"))
    });
    report("changes that do not fit", &unfit.collect::<Vec<_>>());
}
