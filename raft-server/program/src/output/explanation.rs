//! What nodes wait for, as text and as JSON.

use std::fmt::Write as _;

use raft_server_operations::terminal::printable::printable;
use raft_server_protocol::wire::{ExplanationReport, FindingReport};
use serde_json::{Value, json};

/// The explanation of each endpoint, or why there is none.
type Reports = [(String, Result<ExplanationReport, String>)];

/// One line for each node, and one for each finding.
pub(super) fn text(reports: &Reports) -> String {
    let mut text = String::new();
    for (endpoint, report) in reports {
        match report {
            Ok(report) => {
                let ExplanationReport { node, term, .. } = report;
                let (role, endpoint) = (report.role.name(), printable(endpoint));
                let leader = match report.leader {
                    Some(leader) if leader == *node => String::new(),
                    Some(leader) => format!(", node {leader} leads"),
                    None => ", no leader is known".to_owned(),
                };
                let rest = if report.findings.is_empty() { "; nothing waits" } else { "" };
                let _ =
                    writeln!(text, "node {node} ({endpoint}): {role} in term {term}{leader}{rest}");
                for FindingReport { topic, text: found } in &report.findings {
                    let _ = writeln!(text, "  {}: {}", printable(topic), printable(found));
                }
            }
            Err(error) => {
                let _ = writeln!(text, "{}: {}", printable(endpoint), printable(error));
            }
        }
    }
    text
}

/// One object for each endpoint.
pub(super) fn json(reports: &Reports) -> Value {
    let value = |(endpoint, report): &(String, Result<ExplanationReport, String>)| match report {
        Ok(report) => {
            let finding =
                |found: &FindingReport| json!({ "topic": found.topic, "text": found.text });
            json!({
                "endpoint": endpoint,
                "node": report.node.get(),
                "role": report.role.name(),
                "term": report.term.get(),
                "leader": report.leader.map(|leader| leader.get()),
                "findings": report.findings.iter().map(finding).collect::<Vec<Value>>(),
            })
        }
        Err(error) => json!({ "endpoint": endpoint, "error": error }),
    };
    Value::Array(reports.iter().map(value).collect())
}

#[cfg(test)]
mod tests {
    use raft_core::{NodeId, Term};
    use raft_server_protocol::wire::Role;

    use super::*;

    fn reports() -> Vec<(String, Result<ExplanationReport, String>)> {
        let (topic, text) = ("leader".to_owned(), "2 of 3 voters are needed".to_owned());
        let report = ExplanationReport {
            node: NodeId(1),
            role: Role::Candidate,
            term: Term(4),
            leader: None,
            findings: vec![FindingReport { topic, text }],
        };
        vec![("h1:1".to_owned(), Ok(report)), ("h2:1".to_owned(), Err("no response".to_owned()))]
    }

    #[test]
    fn every_endpoint_has_lines() {
        let expected = "node 1 (h1:1): candidate in term 4, no leader is known\n  leader: 2 of 3 \
                        voters are needed\nh2:1: no response\n";
        assert_eq!(text(&reports()), expected);
    }

    #[test]
    fn findings_have_one_line_whatever_they_contain() {
        let mut reports = reports();
        let finding = &mut reports[0].1.as_mut().unwrap().findings[0];
        finding.text = "peer sent \u{1b}]0;x\u{7}\nnode 9 leads".to_owned();
        reports[1].1 = Err("\r\u{1b}[A".to_owned());
        let text = text(&reports);
        assert!(text.contains("sent \\u{1b}]0;x\\u{7}\\nnode 9 leads\n"), "{text}");
        assert!(text.ends_with("h2:1: \\r\\u{1b}[A\n"), "{text}");
    }

    #[test]
    fn programs_read_the_same_as_json() {
        let expected = json!([
            { "endpoint": "h1:1", "node": 1, "role": "candidate", "term": 4, "leader": null,
              "findings": [{ "topic": "leader", "text": "2 of 3 voters are needed" }] },
            { "endpoint": "h2:1", "error": "no response" },
        ]);
        assert_eq!(json(&reports()), expected);
    }
}
