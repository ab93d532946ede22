//! The tutorials of the library and of the testkit work as written.

use raft_server::loopback_ports::LoopbackPorts;
use raft_server_fixtures::document::path;
use raft_server_fixtures::tutorial::Reader;

/// Stands in for cargo where it would compile: this package has built the code of the pages already.
const CARGO: &str = r#"
cargo() {
    case "$1 $2" in
    "new "*) "$cargo" "$@" ;;
    "build ")
        mkdir -p target/debug && ln -s "$queue$((patched + 1))" next && mv next target/debug/queue
        ;;
    "run -q") "$program" "${@:4}" ;;
    "test "*)
        if [ "$patched" ]; then other=with_bug; else other=fixed; fi
        CARGO_PKG_NAME=${PWD##*/} RAFT_TRACES=target/traces RUST_BACKTRACE=0 \
            "$tests" --nocapture --skip pages:: --skip planted:: --skip service:: --skip $other:: "$2" 2>&1 |
            sed -E 's/(counter|cluster|with_bug|fixed):://'
        ;;
    *) false ;;
    esac
}"#;

#[test]
fn commands_of_the_library_tutorial_print_what_it_shows() {
    let ports = LoopbackPorts::reserve(3, 0).unwrap();
    let page = ports.udp().zip(1..).fold(page("library"), |page, (free, node)| {
        page.replace(&format!("127.0.0.1:700{node}"), &free.to_string())
    });
    let (before, after) = page.split_once("\n## Stop the leader").unwrap();
    let directory = tempfile::tempdir().unwrap();
    let mut reader = Reader::new(directory.path(), &setup(), &["get", "leader"]);
    let response = reader.follow(before);
    // In the page node 1 leads. It tells the reader to exchange that node with the actual leader.
    let leader = response.trim_matches(|it: char| !it.is_ascii_digit());
    let exchanged = ["terminal ", "-- ", "node "].iter().fold(after.to_owned(), |text, word| {
        let (first, leader) = (format!("{word}1"), format!("{word}{leader}"));
        text.replace(&first, "\0").replace(&leader, &first).replace('\0', &leader)
    });
    reader.follow(&exchanged);
}

#[test]
fn commands_of_the_testkit_tutorial_print_what_it_shows() {
    let directory = tempfile::tempdir().unwrap();
    Reader::new(directory.path(), &setup(), &[]).follow(&page("testkit"));
}

#[test]
fn commands_of_the_service_tutorial_print_what_it_shows() {
    let (ports, shown) = (LoopbackPorts::reserve(2, 2).unwrap(), ["7000", "7001", "8080", "7443"]);
    // A free port may contain the digits of a port of the page.
    let marked =
        shown.iter().fold(page("service"), |page, it| page.replace(it, &format!("<{it}>")));
    let page = shown.iter().zip(ports.udp().chain(ports.tcp())).fold(marked, |page, (it, free)| {
        page.replace(&format!("<{it}>"), &free.port().to_string())
    });
    let directory = tempfile::tempdir().unwrap();
    Reader::new(directory.path(), &setup(), &["/metrics", "queue taken"]).follow(&page);
}

#[test]
fn service_has_at_most_40_lines_beside_its_state_machine_and_the_readme_shows_its_main() {
    let program = include_str!(concat!(env!("OUT_DIR"), "/queue_1.rs"));
    assert!(program.lines().count() <= 40);
    let main = &program[program.find("fn main").unwrap()..];
    assert!(std::fs::read_to_string(path("README.md")).unwrap().contains(main));
}

fn page(name: &str) -> String {
    std::fs::read_to_string(path(&format!("docs/getting-started/{name}-tutorial.md"))).unwrap()
}

fn setup() -> String {
    let (cargo, program) = (env!("CARGO"), env!("CARGO_BIN_EXE_counter-tutorial"));
    let tests = std::env::current_exe().unwrap();
    let queue = env!("CARGO_BIN_EXE_queue-tutorial-1").trim_end_matches('1');
    format!(
        "export RAFT_TIMEOUT=30 no_proxy='*'; queue='{queue}' cargo='{cargo}' program='{program}' tests='{}'{CARGO}",
        tests.display()
    )
}
