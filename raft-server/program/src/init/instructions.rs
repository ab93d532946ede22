//! What `init` has written, and the next steps.

use std::net::IpAddr;
use std::path::Path;

use raft_core::ClusterId;
use raft_server_operations::certificates::Host;
use raft_server_operations::config::{Config, EtcdPort, Member};
use raft_server_protocol::program_name::PROGRAM;

use super::args::{Http, InitArgs};
use super::plan::member_table;

/// The text that `init` prints.
pub(super) fn instructions(args: &InitArgs, cluster: ClusterId) -> String {
    let mut text = format!("Cluster {cluster} is in {}:\n", args.out.display());
    let mut entry = |name: &str, content: &str| text += &format!("  {name:<18} {content}\n");
    for (id, host) in args.members() {
        let kind = if args.full_nodes().contains(host) { "" } else { ", the witness" };
        entry(&format!("node-{id}/"), &format!("for {host}{kind}"));
    }
    entry("admin/", "the client file and the certificate of the administrator");
    entry("authority/", "issues and renews certificates: back it up, and keep it off the nodes");
    if args.client_authority {
        entry("client-authority/", "the same for the certificates of clients");
    }
    text += &format!(
        "\n1. Install {PROGRAM} on each machine, and open UDP and TCP {} and {}",
        args.peer_port, args.client_port
    );
    text.extend(args.etcd_port.or(args.json_port).map(|port| format!(", and TCP {port}")));
    text += ".\n\n2. Copy each directory to its machine and start the node. The first leader needs all of them.\n";
    for (id, host) in args.members() {
        let command = install_command(&args.out.join(format!("node-{id}")), (id, host));
        text += &format!("     {command} --bootstrap\n");
    }
    text += "   --bootstrap creates the cluster: put it into no script or unit that runs again.\n";
    if args.listen.is_some() {
        text +=
            "   Add --behind-nat on a machine that does not itself have the address of its node.\n";
    }
    let client = args.out.join("admin/client.toml");
    let client = quoted(&std::path::absolute(&client).unwrap_or(client));
    text += &format!(
        "\n3. Look at the cluster.\n     export RAFT_CLIENT={client}\n     {PROGRAM} status"
    );
    text.extend(args.nodes.first().and_then(|host| dashboard(args.http, host)));
    text
}

/// The text that `init --add` prints. `config` is that of the new node.
pub(super) fn further_instructions(
    directory: &Path,
    (member, host): (&Member, &Host),
    config: &Config,
) -> String {
    let mut text = format!(
        "Node {} of cluster {} is in {}.\n\n1. Install {PROGRAM} on {host}, and open UDP and TCP {}",
        member.id,
        config.cluster,
        directory.display(),
        config.listen.peer.port()
    );
    text.extend(config.listen.client.map(|address| format!(" and {}", address.port())));
    text.extend(
        config
            .etcd
            .iter()
            .filter(|_| !config.is_witness())
            .flat_map(EtcdPort::tcp_addresses)
            .chain(config.json_address())
            .map(|it| format!(", and TCP {}", it.port())),
    );
    text += &format!(
        ".\n\n2. Copy the directory to that machine and start the node. It waits until it is added.\n     {}\n",
        install_command(directory, (member.id, host))
    );
    if config.listen.peer.ip().is_unspecified() {
        text +=
            "   Add --behind-nat if the machine does not itself have the address of the node.\n";
    }
    // A shell would expand the brackets of an IPv6 address.
    let quote = if member.peer.contains('[') { "'" } else { "" };
    let (flag, first) = if config.is_witness() {
        ("witness", format!("`witnesses = {:?}` (above all [[members]])", config.witnesses))
    } else {
        ("promote", format!("\"{}\" to `endpoints` in the client files,", member.client))
    };
    text += &format!(
        "\n3. Add it to the cluster.\n     {PROGRAM} members add {quote}{member}{quote} --{flag}\n\n\
         4. Add {first} and this to the configurations of the other nodes.\n   \
         They need no restart.{}",
        member_table(member).trim_end().replace('\n', "\n     ")
    );
    text
}

/// Copies the directory of a node to its machine, and installs it there.
fn install_command(directory: &Path, (id, host): (u64, &Host)) -> String {
    let target = if matches!(host, Host::Address(IpAddr::V6(_))) {
        format!("'[{host}]:'")
    } else {
        format!("{host}:")
    };
    format!("scp -rp {} {target} && ssh -t {host} sudo node-{id}/install.sh", quoted(directory))
}

/// The step that opens the HTTP port of a node.
fn dashboard(http: Http, host: &Host) -> Option<String> {
    let port = http.port()?;
    Some(match http {
        Http::Address(address) if address.ip().is_loopback() => format!(
            "\n\n4. Open the dashboard at http://localhost:{port}/, through a tunnel.\n     ssh -N -L {port}:{address} {host}"
        ),
        Http::Off | Http::Port(_) | Http::Address(_) => {
            format!("\n\n4. Open the dashboard at http://{}/", host.with_port(port))
        }
    })
}

/// A path as one word of a shell.
pub(super) fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if is_plain { text } else { format!("'{}'", text.replace('\'', "'\\''")) }
}
