//! The rules for the flags of `init`, and the configurations that follow from them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use raft_core::{ClusterId, MEMBERS_MAX};
use raft_server_operations::certificates::{
    AUTHORITY_FILE, CLIENT_AUTHORITY_FILE, Host, REVOKED_FILE,
};
use raft_server_operations::config::{AUTO_COMPACTION_OF_NEW_CLUSTERS, Member, new_table};
use raft_server_protocol::program_name::PROGRAM;

use super::args::{Http, InitArgs};

/// Refuses a list of machines that is no cluster.
pub(super) fn check_nodes(hosts: &[Host]) -> Result<(), String> {
    if !(1..=MEMBERS_MAX).contains(&hosts.len()) {
        return Err(format!("name 1 to {MEMBERS_MAX} nodes, such as 10.0.0.1,10.0.0.2,10.0.0.3"));
    }
    match hosts.iter().enumerate().find(|(position, host)| hosts[..*position].contains(host)) {
        Some((_, host)) => Err(format!(
            "{host} is named twice: each node needs an address of its own; `{PROGRAM} dev` runs a cluster on one machine"
        )),
        None => Ok(()),
    }
}

/// Refuses a directory with anything in it: it may have the only key of an authority.
pub(super) fn check_out(out: &Path) -> Result<(), String> {
    if !out.exists() || out.read_dir().is_ok_and(|mut entries| entries.next().is_none()) {
        return Ok(());
    }
    Err(format!(
        "{} exists and is no empty directory: move it away, or name another one",
        out.display()
    ))
}

/// The address that one of these machines binds without `--listen`. Only `::` reaches members of both families.
pub(super) fn usual_address(hosts: &[Host], host: &Host) -> IpAddr {
    let is_six = |host: &Host| matches!(host, Host::Address(IpAddr::V6(_)));
    let is_mixed = hosts.iter().any(is_six) && !hosts.iter().all(is_six);
    match host {
        Host::Address(_) | Host::Name(_) if is_mixed => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        Host::Address(address) => *address,
        Host::Name(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
    }
}

/// A member as a configuration has it, after a line break.
pub(super) fn member_table(Member { id, peer, client }: &Member) -> String {
    format!("\n[[members]]\nid = {id}\npeer = \"{peer}\"\nclient = \"{client}\"\n")
}

impl InitArgs {
    /// Refuses flags with which no node would start.
    pub(super) fn check(&self) -> Result<(), String> {
        check_nodes(&self.nodes)?;
        if self.witness && self.nodes.len() < 3 {
            return Err("--witness needs at least three nodes, including the witness".to_owned());
        }
        if self.peer_port == self.client_port {
            return Err("--peer-port and --client-port must differ".to_owned());
        }
        if self.etcd_port.is_some_and(|port| self.http.port() == Some(port.get())) {
            return Err("--etcd-port and the port of --http must differ".to_owned());
        }
        let others = [self.http.port(), Some(self.peer_port.get()), Some(self.client_port.get())];
        match self.json_port {
            Some(_) if !self.is_typed => {
                return Err("--json-port is for a typed service: use --etcd-port".to_owned());
            }
            Some(port) if others.contains(&Some(port.get())) => {
                return Err("--json-port must differ from the other ports".to_owned());
            }
            Some(_) | None => {}
        }
        if self.data_dir.is_empty() {
            return Err("--data-dir is empty".to_owned());
        }
        let of_one_machine = |address: IpAddr| {
            !address.is_unspecified() && !address.is_loopback() && self.nodes.len() > 1
        };
        if matches!(self.http, Http::Address(address) if of_one_machine(address.ip())) {
            return Err("--http names the address of one machine: write only the port".to_owned());
        }
        if self.listen.is_some_and(|address| !address.is_unspecified() && self.nodes.len() > 1) {
            return Err("--listen names the address of one machine: write 0.0.0.0 or ::".to_owned());
        }
        Ok(())
    }

    /// The nodes with their ids.
    pub(super) fn members(&self) -> impl Iterator<Item = (u64, &Host)> {
        (1..).zip(&self.nodes)
    }

    /// The machines that serve clients.
    pub(super) fn full_nodes(&self) -> &[Host] {
        &self.nodes[..self.nodes.len() - usize::from(self.witness)]
    }

    /// The address that a node binds.
    fn bound(&self, host: &Host) -> IpAddr {
        self.listen.unwrap_or_else(|| usual_address(&self.nodes, host))
    }

    /// The text of a node's configuration.
    pub(super) fn configuration(&self, cluster: ClusterId, (id, host): (u64, &Host)) -> String {
        let bound =
            |port: std::num::NonZeroU16| SocketAddr::new(self.bound(host), port.get()).to_string();
        let mut listen = Vec::new();
        if *host != Host::Address(self.bound(host)) {
            listen.extend([("peer", bound(self.peer_port)), ("client", bound(self.client_port))]);
        }
        listen.push((
            "http",
            if let Http::Port(port) = self.http { bound(port) } else { self.http.to_string() },
        ));
        listen.extend(self.etcd_port.map(|port| ("etcd", bound(port))));
        let json = self.json_port.filter(|_| self.full_nodes().contains(host));
        listen.extend(json.map(|port| ("json", bound(port))));
        let mut text = format!(
            "# Node {id}, at {host}. `{PROGRAM} config reference` describes all settings.\n\
             cluster_id = \"{cluster}\"\nnode_id = {id}\ndata_dir = {}\n\n",
            toml::Value::from(self.data_dir.as_str())
        );
        text.extend(
            listen.iter().map(|(port, address)| format!("listen_{port} = \"{address}\"\n")),
        );
        text += "\n# The node loads these files again when they change. Paths are relative to this file.\n";
        text += &format!("tls_ca = \"{AUTHORITY_FILE}\"\n");
        if self.client_authority {
            text += &format!("tls_client_ca = \"{CLIENT_AUTHORITY_FILE}\"\n");
        }
        text += &format!(
            "tls_certificate = \"node.pem\"\ntls_key = \"node.key\"\ntls_crl = \"{REVOKED_FILE}\"\n"
        );
        text += if self.is_typed { "" } else { AUTO_COMPACTION_OF_NEW_CLUSTERS };
        text.extend(self.witness.then(|| format!("\nwitnesses = [{}]\n", self.nodes.len())));
        text += &format!(
            "\n# The members of the new cluster; `{PROGRAM} members` changes them later. Other settings go above."
        );
        for (id, host) in self.members() {
            let (peer, client) =
                (host.with_port(self.peer_port.get()), host.with_port(self.client_port.get()));
            text += &member_table(&Member { id, peer, client });
        }
        text.extend(self.own_settings.map(new_table));
        text
    }
}

#[cfg(test)]
pub(super) mod tests {
    use clap::Parser;

    use super::*;

    pub(in crate::init) fn args(flags: &str) -> InitArgs {
        #[derive(Parser)]
        struct Flags {
            #[command(flatten)]
            args: InitArgs,
        }
        Flags::parse_from(std::iter::once("init").chain(flags.split(' '))).args
    }

    #[test]
    fn node_binds_an_address_from_which_it_reaches_all_members() {
        for (flags, bound) in [
            ("--nodes 10.0.0.1,b", "10.0.0.1"),
            ("--nodes a,10.0.0.2", "0.0.0.0"),
            ("--nodes fd00::1,fd00::2", "fd00::1"),
            ("--nodes 10.0.0.1,fd00::2", "::"),
            ("--nodes a,b --listen ::", "::"),
        ] {
            let args = args(flags);
            assert_eq!(args.bound(&args.nodes[0]).to_string(), bound, "{flags}");
        }
    }

    #[test]
    fn flags_with_which_no_node_would_start_are_refused() {
        assert_eq!(args("--nodes a,b --http 0.0.0.0:80 --etcd-port 2379").check(), Ok(()));
        for flags in [
            "a,A",
            "a --peer-port 7001",
            "a --etcd-port 8080",
            "a,b --http 10.0.0.1:80",
            "a,b --listen 10.0.0.1",
        ] {
            assert!(args(&format!("--nodes {flags}")).check().is_err(), "{flags}");
        }
    }
}
