//! Nodes with the port, and a client for its JSON form.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::http_text::{json_call, request};
use crate::process::cluster::Cluster;
use crate::process::operations::set_election_timeout;
use crate::process::poll::{PATIENCE, until_blocking};

pub(crate) struct Nodes {
    pub(crate) cluster: Cluster,
}

impl Nodes {
    /// Configures nodes, each with the port and these settings.
    pub(crate) fn new(count: usize, settings: &str) -> Self {
        Self::of(Cluster::new(count), settings)
    }

    /// The same for the nodes of a cluster that does not run yet.
    pub(crate) fn of(cluster: Cluster, settings: &str) -> Self {
        let nodes = Self { cluster };
        for node in nodes.cluster.ids() {
            nodes.configure(node, settings);
        }
        nodes
    }

    /// Starts nodes that serve plain text, and waits until they do.
    pub(crate) fn started(count: usize) -> Self {
        Self::started_with(count, "")
    }

    /// The same with further settings.
    pub(crate) fn started_with(count: usize, settings: &str) -> Self {
        let mut nodes = Self::new(count, &format!("{PLAIN}{settings}"));
        nodes.cluster.start_all();
        nodes.cluster.ids().for_each(|node| nodes.wait_until_ready(node));
        nodes
    }

    /// The same for a burst, whose last call waits for all others. A call may take two election timeouts,
    /// so neither its deadline nor an election comes before the time limit of the test.
    pub(crate) fn started_for_burst(count: usize, settings: &str) -> Self {
        let nodes = Self::started_with(count, settings);
        set_election_timeout(&nodes.cluster, "600s");
        nodes
    }

    /// Puts the port and settings before the configuration of a node.
    pub(crate) fn configure(&self, node: u64, settings: &str) {
        let address = self.address(node);
        self.cluster.configure(node, &format!("listen_etcd = \"{address}\"\n{settings}"));
    }

    /// Starts a node, and waits until it serves reads.
    pub(crate) fn start(&mut self, node: u64) {
        self.cluster.start(node);
        self.wait_until_ready(node);
    }

    /// Starts a node, and waits only until its port is open.
    pub(crate) fn start_until_open(&mut self, node: u64) {
        self.cluster.start(node);
        self.wait_until_open(node);
    }

    pub(crate) fn wait_until_ready(&self, node: u64) {
        let range = json_call("kv/range", "", &json!({ "key": bytes("a") }).to_string());
        let read = || (try_send_to(self.address(node), &range)?.status() == 200).then_some(());
        until_blocking(read, || self.cluster.log(node));
    }

    /// The node that leads, as the first one knows it.
    pub(crate) fn leader(&self) -> u64 {
        let leader =
            || self.ok(1, "maintenance/status", &json!({}))["leader"].as_str()?.parse().ok();
        until_blocking(leader, || self.cluster.log(1))
    }

    /// Waits until the node itself serves its port. Before that, the port only answers probes.
    pub(crate) fn wait_until_open(&self, node: u64) {
        let call = json_call("maintenance/status", "", "{}");
        let open = || try_send_to(self.address(node), &call).map(Reply::whole).filter(has_started);
        until_blocking(open, || self.cluster.log(node));
    }

    pub(crate) fn address(&self, node: u64) -> SocketAddr {
        self.cluster.ports(node).etcd
    }

    pub(crate) fn get(&self, node: u64, path: &str) -> Reply {
        self.send(node, &request(&format!("GET {path}"), &[], ""))
    }

    pub(crate) fn send(&self, node: u64, request: &str) -> Reply {
        send_to(self.address(node), request)
    }

    pub(crate) fn call(&self, node: u64, token: &str, path: &str, body: &Value) -> Reply {
        self.send(node, &json_call(path, token, &body.to_string()))
    }

    pub(crate) fn post(&self, node: u64, path: &str, body: &Value) -> (u16, Value) {
        self.call(node, "", path, body).whole()
    }

    /// The response of a call that succeeds.
    pub(crate) fn ok(&self, node: u64, path: &str, body: &Value) -> Value {
        self.ok_as(node, "", path, body)
    }

    /// The same with a token.
    pub(crate) fn ok_as(&self, node: u64, token: &str, path: &str, body: &Value) -> Value {
        let (status, response) = self.call(node, token, path, body).whole();
        assert_eq!(status, 200, "{path} {body}: {response}");
        response
    }

    /// Sends a put, and waits for its success for as long as the node does.
    pub(crate) fn put_in_burst(&self, node: u64, put: &Value) {
        let mut stream = TcpStream::connect(self.address(node)).unwrap();
        stream.write_all(json_call("kv/put", "", &put.to_string()).as_bytes()).unwrap();
        let (status, response) = Reply(BufReader::new(stream)).whole();
        assert_eq!(status, 200, "{response}");
    }

    /// Sets a key, and returns the response.
    pub(crate) fn put(&self, node: u64, key: &str, value: &str) -> Value {
        self.ok(node, "kv/put", &json!({ "key": bytes(key), "value": bytes(value) }))
    }

    /// Grants a lease that outlasts the test.
    pub(crate) fn grant(&self, node: u64, lease: u64) {
        self.ok(node, "lease/grant", &json!({ "ID": lease, "TTL": 600 }));
    }

    /// Opens a watch with this request, and reads the response that it is created.
    pub(crate) fn watch(&self, node: u64, create: &Value) -> Reply {
        let mut watch = self.call(node, "", "watch", &json!({ "create_request": create }));
        let _created = (watch.status(), watch.next());
        watch
    }

    /// Adds the user root with this request, and enables authentication.
    pub(crate) fn enable_with_root(&self, root: &Value) {
        self.ok(1, "auth/user/add", root);
        self.ok(1, "auth/user/grant", &json!({ "user": "root", "role": "root" }));
        self.ok(1, "auth/enable", &json!({}));
    }

    /// The token of a user whose password is its name.
    pub(crate) fn log_in(&self, user: &str) -> String {
        let response = self.ok(1, "auth/authenticate", &json!({ "name": user, "password": user }));
        response["token"].as_str().unwrap().to_owned()
    }
}

pub(crate) fn send_to(address: SocketAddr, request: &str) -> Reply {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    Reply(BufReader::new(stream))
}

/// `None` if the port is closed, or closes without a response, as the one for early probes does when the node takes over.
pub(crate) fn try_send_to(address: SocketAddr, request: &str) -> Option<Reply> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(request.as_bytes()).ok()?;
    (stream.peek(&mut [0]).ok()? > 0).then(|| Reply(BufReader::new(stream)))
}

/// Whether a response is from the node, and not from the port for early probes.
pub(crate) fn has_started((_, body): &(u16, Value)) -> bool {
    !body.as_str().is_some_and(|it| it.starts_with("starting:"))
}

pub(crate) const PLAIN: &str = "etcd_security = \"plain\"\n";

pub(crate) struct Reply(BufReader<TcpStream>);

impl Reply {
    /// Reads the head.
    pub(crate) fn status(&mut self) -> u16 {
        let status = self.line().split(' ').nth(1).unwrap().parse().unwrap();
        while self.line() != "\r\n" {}
        status
    }

    pub(crate) fn whole(mut self) -> (u16, Value) {
        (self.status(), self.next())
    }

    /// The head and the body, up to the end of the connection.
    pub(crate) fn text(mut self) -> String {
        let mut text = String::new();
        self.0.read_to_string(&mut text).unwrap();
        text
    }

    /// The next line of the body.
    pub(crate) fn next(&mut self) -> Value {
        let line = self.line();
        serde_json::from_str(&line).unwrap_or(Value::String(line))
    }

    pub(crate) fn line(&mut self) -> String {
        let mut line = String::new();
        assert!(self.0.read_line(&mut line).unwrap() > 0, "the response has ended");
        line
    }
}

/// Bytes in JSON.
pub(crate) fn bytes(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}
