//! Writes the directory of the administrator.

use raft_core::ClusterId;
use raft_server_operations::certificates::{AUTHORITY_FILE, Host, REVOKED_FILE};
use raft_server_operations::process::exit::Failure;
use raft_server_protocol::roles::ADMINISTRATOR;
use raft_transport_quic::tls::PeerIdentity;

use super::args::InitArgs;
use crate::cert::{Authority, Request};
use crate::client_file::ClientFile;
use crate::new_files::{NewFiles, PUBLIC};

/// Adds the directory of the administrator, whose certificate the second authority issues.
pub(super) fn add_admin(
    args: &InitArgs,
    cluster: ClusterId,
    (authority, of_clients): (&Authority, &Authority),
    revoked: String,
    files: &mut NewFiles,
) -> Result<(), Failure> {
    let directory = args.out.join("admin");
    let holder = PeerIdentity::Client { cluster, name: ADMINISTRATOR.to_owned() };
    let request = Request { holder, hosts: Vec::new(), lifetime: args.valid_for };
    of_clients.issue(&request, &directory.join("client"), files)?;
    let endpoint = |host: &Host| host.with_port(args.client_port.get());
    let client = ClientFile {
        endpoints: args.full_nodes().iter().map(endpoint).collect(),
        ca: AUTHORITY_FILE.into(),
        certificate: "client.pem".into(),
        key: "client.key".into(),
        crl: Some(REVOKED_FILE.into()),
    };
    files.add(directory.join("client.toml"), client.to_toml(), PUBLIC);
    files.add(directory.join(AUTHORITY_FILE), authority.certificate_pem(), PUBLIC);
    files.add(directory.join(REVOKED_FILE), revoked, PUBLIC);
    Ok(())
}
