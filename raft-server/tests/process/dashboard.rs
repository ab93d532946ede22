//! The dashboard and `top`, with real nodes.

use raft_core::NodeId;
use serde_json::{Value, json};

use super::browser::Browser;
use super::cluster::Cluster;
use super::http::{get, json_from, send};
use super::keys::put_of;
use super::operations::{prevent_elections, transfer};
use super::poll;
use super::program::{finish, program};
use crate::http_text::request_to;

/// Waits until the overview that a node serves meets a condition.
pub(super) fn overview_with(
    cluster: &Cluster,
    node: u64,
    condition: impl Fn(&Value) -> bool,
) -> Value {
    let overview = || json_from(cluster, node, "/v1/overview");
    poll::until_blocking(
        || Some(overview()).filter(|it| !it.is_null() && condition(it)),
        || format!("the overview is not as expected: {}", overview()),
    )
}

#[test]
fn follower_shows_the_whole_cluster_with_its_election_and_a_member_that_is_down() {
    let mut cluster = Cluster::started(3);
    prevent_elections(&cluster);
    let leader = cluster.elected() % 3 + 1;
    let (follower, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.call(async |client| transfer(client, Some(NodeId(leader))).await);
    cluster.call(async |client| client.put(put_of("secret", "secret")).await).unwrap();

    let member = |overview: &Value, node: u64| {
        overview["members"][usize::try_from(node - 1).unwrap()].clone()
    };
    let has_written = |overview: &Value, node| {
        let writes = member(overview, node)["overview"]["write_times"]["counts"].take();
        writes.as_array().is_some_and(|counts| counts.iter().any(|count| count != 0))
    };
    let has_vote = |overview: &Value| {
        let is_vote = |event: &Value| {
            event["kind"] == "vote"
                && event["sent_to"] == leader
                && event["term"] == overview["term"]
        };
        overview["events"].as_array().unwrap().iter().any(is_vote)
    };
    // A survey may be older than the election or the write.
    let overview = overview_with(&cluster, follower, |it| {
        let is_led = it["verdict"]["level"] == "healthy" && it["leader"] == leader;
        is_led && has_vote(it) && cluster.ids().any(|node| has_written(it, node))
    });
    assert_eq!(overview["seen_from"], follower);
    assert!(!overview.to_string().contains("secret"));

    let endpoint = format!("--endpoints={}", cluster.ports(follower).client);
    // It has no terminal, so it ends by itself.
    let mut top = program(&["top", "--interval=0.1", &endpoint, "--client"]);
    let text = finish(top.arg(cluster.path("client.toml"))).success();
    assert!(text.contains(&format!("\n{leader}     leader ")), "one endpoint names all: {text}");

    cluster.kill(other);
    let verdict = format!("node {other} does not respond");
    let overview = overview_with(&cluster, follower, |it| {
        let is_named =
            it["verdict"]["text"].as_str().is_some_and(|text| text.starts_with(&verdict));
        is_named && member(it, other)["error"].is_string()
    });
    assert_eq!(member(&overview, other)["overview"], Value::Null);
}

/// Such a read needs no barrier.
#[test]
fn serializable_reads_are_counted() {
    let cluster = Cluster::led(1);
    cluster.succeed(&["range", "--prefix", "a", "--serializable"]);
    overview_with(&cluster, 1, |it| it["members"][0]["overview"]["reads"].as_u64() > Some(0));
}

#[test]
fn browsers_are_led_to_a_page_that_may_load_nothing_and_share_one_survey() {
    let cluster = Cluster::started(1);
    let browser = request_to("localhost", "GET /", &["Accept: text/html,*/*"], "");
    let led = send(&cluster, &browser);
    assert!(led.starts_with("HTTP/1.1 303") && led.contains("location: dashboard\r\n"), "{led}");
    assert!(get(&cluster, "/").contains("\r\n\r\nraft-server\n/livez\n"));
    let page = get(&cluster, "/dashboard");
    assert!(page.contains("content-security-policy: default-src 'none'; script-src 'sha256-"));
    for path in ["/dashboard", "/v1/overview"] {
        let post = request_to("localhost", &format!("POST {path}"), &[], "");
        assert!(send(&cluster, &post).starts_with("HTTP/1.1 405"));
        let foreign = post.replace("POST", "GET").replace("localhost", "other.example");
        assert!(send(&cluster, &foreign).starts_with("HTTP/1.1 403"));
    }
    let taken = || overview_with(&cluster, 1, |_| true)["unix_microseconds"].take();
    poll::until_true(|| taken() == taken(), || "each request takes a survey of its own".to_owned());
}

/// Shows the last overview again, with markup in every text of a node.
const SHOW_MARKUP: &str = r#"{
  const cluster = structuredClone(shown.cluster), markup = "<img id=injected src=x>";
  const [member] = cluster.members;
  cluster.cluster = cluster.verdict.text = member.address = member.overview.release = markup;
  member.overview.findings = [{ topic: markup, text: markup }];
  cluster.events = [{ ...cluster.events[0], kind: markup, role: markup, text: markup }];
  show(cluster);
  [document.querySelectorAll("img").length, document.body.innerText.split(markup).length - 1];
}"#;

/// The page of a single healthy node, on a screen of so many pixels.
fn page(cluster: &Cluster, width: u32, height: u32) -> Option<Browser> {
    let Some(mut browser) = Browser::start() else {
        tidy::skip("chromium is not installed");
        return None;
    };
    overview_with(cluster, 1, |overview| overview["verdict"]["level"] == "healthy");
    let screen =
        json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
    browser.call("Emulation.setDeviceMetricsOverride", &screen);
    browser.call("Page.navigate", &json!({ "url": format!("http://{}/", cluster.ports(1).http) }));
    browser.wait_for("Healthy Node 1 leads");
    Some(browser)
}

/// Adds a member that is down and lacks no entry, and returns its text and the number of its bars.
const SHOW_SILENT_MEMBER: &str = r#"{
  const cluster = structuredClone(shown.cluster);
  cluster.members.push({ ...cluster.members[0], node: 2, overview: null, lag_entries: 0 });
  show(cluster);
  const cell = document.querySelector(".silent .column-progress");
  [cell.innerText, cell.querySelectorAll(".meter").length];
}"#;

/// Shows nine members with many events, and returns whether the last row of the diagram is on the screen.
const SHOW_MANY_EVENTS: &str = r#"{
  const cluster = structuredClone(shown.cluster);
  cluster.members = Array.from({ length: 9 }, (_, at) => ({ ...cluster.members[0], node: at + 1 }));
  cluster.events = Array(120).fill(cluster.events[0]);
  show(cluster);
  byId("events").lastChild.getBoundingClientRect().bottom <= innerHeight;
}"#;

/// Adds 50 minutes of history, and returns the label of the first chart.
const SHOW_HISTORY: &str = r#"{
  const cluster = structuredClone(shown.cluster), now = cluster.unix_microseconds / 1e6;
  cluster.history = [3000, 2990].map((age) => [now - age, true, 70000, 1, null, [2, 1], null]);
  show(cluster);
  document.querySelector(".chart svg").getAttribute("aria-label");
}"#;

#[test]
fn first_screen_has_the_history_the_newest_event_and_no_bar_of_a_member_that_is_down() {
    let cluster = Cluster::started(1);
    let Some(mut browser) = page(&cluster, 1280, 800) else { return };
    browser.press("p");
    browser.wait_for("Paused");
    assert_eq!(browser.evaluate(SHOW_HISTORY), "Throughput: at most 70,000 in the last 60 min");
    assert_eq!(browser.evaluate(SHOW_SILENT_MEMBER), json!(["not responding", 0]));
    assert_eq!(browser.evaluate(SHOW_MANY_EVENTS), true);
}

#[test]
fn page_shows_a_node_in_a_browser_until_the_node_ends() {
    let mut cluster = Cluster::started(1);
    let Some(mut browser) = page(&cluster, 360, 740) else { return };
    for text in ["Throughput", "Responding 1 of 1", "Node 1: started"] {
        browser.wait_for(text);
    }
    assert_eq!(browser.evaluate("document.documentElement.scrollWidth <= innerWidth"), true);
    let loaded = "[...new Set(performance.getEntriesByType('resource').map((it) => new URL(it.name).pathname))]";
    assert_eq!(browser.evaluate(loaded), json!(["/v1/overview"]));

    let ground = "getComputedStyle(document.body).backgroundColor";
    let before = browser.evaluate(ground);
    browser.press("t");
    assert_ne!(browser.evaluate(ground), before);

    browser.press("p");
    browser.wait_for("Paused");
    assert_eq!(browser.evaluate(SHOW_MARKUP), json!([0, 7]), "markup is shown as text");
    cluster.kill(1);
    let refreshed = browser.evaluate("refresh().then(() => byId('verdict-title').textContent)");
    assert_eq!(refreshed, "Healthy", "a paused page does not change");
    browser.press("p");
    browser.wait_for("No contact Node 1, which serves this page, does not respond");
}
