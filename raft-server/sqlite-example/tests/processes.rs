//! The program, as three processes.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use raft_core::ports::PeerAddress;
use raft_core::{ClusterId, Membership, NodeId};
use raft_server::certificates::{node_files, write_cluster};
use raft_server::typed::TypedHandle;
use raft_server::{BoxError, Node, QuicOptions};
use raft_server_client::loopback_ports::LoopbackPorts;
use sqlite_example::Database;

use crate::kit::statement;
use crate::nodes::WAIT_MAX;

/// The certificates, and the configuration of the README for each node.
struct Site {
    root: tempfile::TempDir,
    addresses: Vec<SocketAddr>,
    _ports: LoopbackPorts,
}

/// A node, which is killed when this is dropped.
struct Process {
    child: bench_kit::Process,
    changes: Receiver<String>,
}

impl Site {
    fn new() -> Result<Self, BoxError> {
        let (root, ports) = (tempfile::tempdir()?, LoopbackPorts::reserve(6, 0)?);
        write_cluster(root.path(), ClusterId(0x5971), [1, 2, 3].map(NodeId))?;
        let shown =
            include_str!("../README.md").split("```").find_map(|it| it.strip_prefix("toml"));
        let mut config = shown.ok_or("no configuration")?.replace("127.0.0.1:8081", "off");
        for (port, free) in [7001, 7002, 7003, 7101, 7102, 7103].iter().zip(ports.udp()) {
            config = config.replace(&format!("\"127.0.0.1:{port}\""), &format!("'{free}'"));
        }
        for id in 1..=3 {
            let own =
                ["node_id = ", "data_dir = \"", "node-"].iter().fold(config.clone(), |text, it| {
                    text.replace(&format!("{it}1"), &format!("{it}{id}"))
                });
            std::fs::write(root.path().join(format!("{id}.toml")), own)?;
        }
        Ok(Self { root, addresses: ports.udp().collect(), _ports: ports })
    }

    fn command(&self) -> Command {
        let endpoints = Vec::from_iter(self.addresses[3..].iter().map(ToString::to_string));
        let mut command = Command::new(env!("CARGO_BIN_EXE_sqlite-example"));
        command.current_dir(&self.root).env_clear().env("RAFT_ENDPOINTS", endpoints.join(","));
        command.envs([
            ("RAFT_CACERT", "ca.pem"),
            ("RAFT_CERT", "node-1.pem"),
            ("RAFT_KEY", "node-1.key"),
            ("RAFT_TIMEOUT", "60"),
        ]);
        command
    }

    fn start(&self, id: usize, flags: &[&str]) -> Result<Process, BoxError> {
        let mut command = self.command();
        command.args(["serve", "--config", &format!("{id}.toml")]).args(flags);
        let mut child = bench_kit::Process::start(command.stdout(Stdio::piped()))?;
        let lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
        let (change, changes) = channel();
        std::thread::spawn(move || lines.map_while(Result::ok).try_for_each(|it| change.send(it)));
        Ok(Process { child, changes })
    }

    fn run<'a>(&self, arguments: impl IntoIterator<Item = &'a str>) -> Result<String, BoxError> {
        let output = self.command().args(arguments).output()?;
        if !output.status.success() {
            return Err(String::from_utf8(output.stderr)?.into());
        }
        Ok(String::from_utf8(output.stdout)?.replace('\n', ""))
    }

    fn sql(&self, sql: &str) -> Result<String, BoxError> {
        self.run(["sql", sql])
    }

    /// Repeats a statement until it returns a row.
    fn row(&self, sql: &str) -> String {
        let began = Instant::now();
        loop {
            match self.sql(sql) {
                Ok(row) if !row.is_empty() => return row,
                other => assert!(began.elapsed() < WAIT_MAX, "{sql}: {other:?}"),
            }
        }
    }

    fn found(&self) -> Result<Vec<Process>, BoxError> {
        let nodes = (1..=3).map(|id| self.start(id, &["--bootstrap"])).collect();
        self.sql("CREATE TABLE t (a)")?;
        self.sql("INSERT INTO t VALUES (1)")?;
        nodes
    }
}

impl Process {
    fn wait_for_change(&self, text: &str) -> Result<(), BoxError> {
        while !self.changes.recv_timeout(WAIT_MAX)?.contains(text) {}
        Ok(())
    }
}

#[test]
fn rows_the_clock_and_the_changes_outlive_a_killed_leader() -> Result<(), BoxError> {
    let site = Site::new()?;
    let mut nodes = site.found()?;
    let leader = site.row("SELECT node FROM clock");
    let leader: usize = leader.trim_matches(|char: char| !char.is_ascii_digit()).parse()?;
    drop(nodes.remove(leader - 1));
    site.sql("INSERT INTO t VALUES (2)")?;
    nodes[1].wait_for_change("VALUES (2)")?;
    site.row(&format!("SELECT node FROM clock WHERE node != {leader}"));
    nodes[0] = site.start(leader, &[])?;
    assert_eq!(site.sql("SELECT a FROM t")?, "[Integer(1)][Integer(2)]");
    Ok(())
}

/// The database is beside the log, under a name that the library does not know.
#[test]
fn member_sets_its_damaged_database_aside_and_repairs_itself() -> Result<(), BoxError> {
    let site = Site::new()?;
    let start = |id| site.start(id, &["--self-repair"]);
    for id in 1..=3 {
        site.run(format!("log bootstrap --config {id}.toml").split(' '))?;
    }
    let mut nodes = (1..=3).map(start).collect::<Result<Vec<_>, _>>()?;
    site.sql("CREATE TABLE t (a)")?;
    site.sql("INSERT INTO t VALUES (1)")?;
    nodes[2].wait_for_change("VALUES (1)")?;
    let (data_dir, began) = (site.root.path().join("3"), Instant::now());
    while !data_dir.join("self-repair/IDENTITY").exists() {
        assert!(began.elapsed() < WAIT_MAX, "node 3 does not write its history down");
        site.sql("SELECT a FROM t")?;
    }
    nodes.pop();
    std::fs::write(data_dir.join("data.sqlite"), [1; 4096])?;
    std::fs::write(data_dir.join("data.sqlite-wal"), [])?;
    start(3)?.wait_for_change("VALUES (1)")?;
    let mut entries =
        std::fs::read_dir(data_dir.join("self-repair"))?.flatten().map(|it| it.path());
    let aside = std::fs::read_dir(entries.find(|it| it.is_dir()).ok_or("nothing is set aside")?)?;
    assert!(aside.count() > 3, "it has only the library's files");
    Ok(())
}

/// SQLite creates its files for all users to read.
#[test]
fn database_is_only_opened_in_a_directory_that_is_closed_to_other_users() -> Result<(), BoxError> {
    use std::os::unix::fs::{PermissionsExt, chown};

    let site = Site::new()?;
    let data_dir = site.root.path().join("1");
    let open_to_all = || std::fs::set_permissions(&data_dir, PermissionsExt::from_mode(0o755));
    std::fs::create_dir(&data_dir)?;
    open_to_all()?;
    drop(site.found()?);
    assert_eq!(data_dir.metadata()?.permissions().mode() & 0o777, 0o700);

    open_to_all()?;
    std::fs::write(data_dir.join("of another user"), "")?;
    if chown(data_dir.join("of another user"), Some(54_321), None).is_err() {
        tidy::skip("only root can give a file to another user");
        return Ok(());
    }
    assert_eq!(site.start(1, &[])?.child.wait(WAIT_MAX).and_then(|it| it.code()), Some(78));
    Ok(())
}

/// SQLite resolves the path that it gets, so only the node's checks keep it from the volume.
#[cfg(target_os = "linux")]
#[test]
fn member_exits_without_closing_its_database_when_a_volume_takes_its_place() -> Result<(), BoxError>
{
    let site = Site::new()?;
    let mut nodes = site.found()?;
    nodes[2].wait_for_change("VALUES (1)")?;
    // After a crash the rows are in the write-ahead log of SQLite, which a close would delete.
    nodes.pop();
    let [data_dir, volume, hidden] = ["3", "volume", "hidden"].map(|it| site.root.path().join(it));
    assert!(Command::new("cp").arg("-a").args([&data_dir, &volume]).status()?.success());
    let mut node = site.start(3, &[])?;
    site.sql("INSERT INTO t VALUES (2)")?;
    node.wait_for_change("VALUES (2)")?;
    let files = ["data.sqlite", "data.sqlite-wal", "data.sqlite-shm", "store/sessions"];
    let before = files.map(|name| std::fs::read(volume.join(name)).ok());
    std::fs::rename(&data_dir, &hidden)?;
    std::fs::rename(&volume, &data_dir)?;

    assert_eq!(node.child.wait(WAIT_MAX).and_then(|it| it.code()), Some(74));
    assert!(files.map(|name| std::fs::read(data_dir.join(name)).ok()) == before);
    assert!(before[1].as_ref().is_some_and(|log| !log.is_empty()));
    assert_eq!(Database::query(&data_dir, statement("SELECT a FROM t"))?.len(), 1);
    Ok(())
}

#[test]
fn one_survivor_recovers_and_its_backup_founds_a_cluster() -> Result<(), BoxError> {
    let site = Site::new()?;
    site.found()?[0].wait_for_change("VALUES (1)")?;
    site.run("recover --config 1.toml --apply --force".split(' '))?;
    let survivor = site.start(1, &[])?;
    site.sql("INSERT INTO t VALUES (2)")?;
    site.run("snapshot save backup".split(' '))?;
    assert!(site.run("snapshot status backup".split(' '))?.contains("version      1"));
    drop(survivor);

    let mut nodes = Vec::new();
    for id in 1..=3 {
        let restore = |flags| {
            site.run(format!("snapshot restore backup --config {id}.toml{flags}").split(' '))
        };
        assert!(
            restore(" --same-cluster-id").is_err_and(|it| it.to_string().contains("not empty"))
        );
        std::fs::remove_dir_all(site.root.path().join(id.to_string()))?;
        assert!(restore("").is_err_and(|it| it.to_string().contains("that of the saved cluster")));
        restore(" --same-cluster-id")?;
        nodes.push(site.start(id, &[])?);
    }
    site.sql("INSERT INTO t VALUES (3)")?;
    assert_eq!(site.sql("SELECT sum(a) FROM t")?, "[Integer(6)]");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_over_quic_become_a_service_one_by_one() -> Result<(), BoxError> {
    let (site, mut old, mut new) = (Site::new()?, Vec::new(), Vec::new());
    let founders = || (1..=3).map(NodeId).zip(&site.addresses);
    for (id, listen) in founders() {
        let (data, tls) = (site.root.path().join(id.to_string()), node_files(&site.root, id));
        let peers = founders().map(|(id, at)| PeerAddress::new(id, at.to_string()));
        // With it, a node acts as one of 0.1.2.
        let builder =
            Node::over_quic_with(&data, &tls, *listen, Node::settings(), QuicOptions::default())?
                .allow_rollback(true)
                .bootstrap(Membership::of_voters(founders().map(|(id, _)| id)))
                .peers(peers.collect());
        let node = builder.state_machine(Database::open(&data)?).start().await?;
        old.push(TypedHandle::<Database>::new(node).time_max(WAIT_MAX));
    }
    old[0].propose(&vec![statement("CREATE TABLE t (a PRIMARY KEY)")]).await??;
    for (id, database) in (1..).zip(old) {
        assert_eq!(database.read(&statement("SELECT a FROM t")).await?.len(), id - 1);
        database.node().compact().await?;
        database.node().shutdown().await;
        new.push(site.start(id, &[])?);
        site.row(&format!("REPLACE INTO t VALUES ({id}) RETURNING a"));
    }
    let began = Instant::now();
    while !site.root.path().join("3/store/sessions").exists() {
        assert!(site.sql("SELECT 1").is_ok() && began.elapsed() < WAIT_MAX);
    }
    assert_eq!(site.sql("INSERT INTO t SELECT sum(a) FROM t RETURNING a")?, "[Integer(6)]");
    Ok(())
}
