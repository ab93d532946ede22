//! Writes the directory of a further node of a cluster that exists.

use std::path::{Path, PathBuf};

use raft_core::NodeId;
use raft_server_operations::certificates::{
    AUTHORITY_FILE, CLIENT_AUTHORITY_FILE, Certificate, Lists, REVOKED_FILE, pem,
};
use raft_server_operations::config;
use raft_server_operations::config::Config;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::terminal::stderr::lines;
use raft_transport_quic::tls::{PeerIdentity, PeerRules};

use super::args::{InitArgs, NewNode};
use super::instructions::further_instructions;
use super::plan::check_out;
use super::service_files::add_service_files;
use super::template::Template;
use crate::cert::{Authority, Request};
use crate::new_files::{NewFiles, PUBLIC};
use crate::output::print_text;

/// Writes `node-ID` beside the authority, where `cert revoke` keeps its lists current, and prints the next steps.
pub(super) fn add(node: &NewNode, like: &Path, args: &InitArgs) -> Result<(), Failure> {
    let mut template = Template::read(like)?;
    let member = template.member(node)?;
    if args.witness {
        template.add_witness(node.id)?;
    }
    let of_member = template.path.parent().unwrap_or_else(|| Path::new(""));
    let of_authority = args.authority.clone().unwrap_or_else(|| beside(of_member, "authority"));
    let directory = beside(&of_authority, &format!("node-{}", node.id));
    check_out(&directory).map_err(|reason| Failure::new(Exit::Failure, reason))?;

    let text = template.configuration((&member, &node.host), args.listen);
    let settings = config::parse_file(&directory.join("node.toml"), &text)
        .map_err(|error| Failure::new(Exit::Config, error))?;
    let (config, warnings) =
        config::load(settings, None).map_err(|error| Failure::new(Exit::Config, error))?;

    let authority = Authority::open(&of_authority)?;
    let mut files = NewFiles::default();
    add_trust(&template.config, &authority, &directory, &mut files)?;
    let holder = PeerIdentity::Node { cluster: config.cluster, node: NodeId(node.id) };
    let request = Request { holder, hosts: vec![node.host.clone()], lifetime: args.valid_for };
    let certificate = authority.issue(&request, &directory.join("node"), &mut files)?;
    files.add(directory.join("node.toml"), text, PUBLIC);
    add_service_files(&directory, &mut files);
    files.write()?;

    authority.warn_if_outlasted(&certificate);
    if template.config.is_witness() && !args.witness {
        lines(format_args!(
            "warning: node {} is a witness, but node {} will be a full member with all data. For a witness, remove {} and add --witness",
            template.config.node,
            node.id,
            directory.display()
        ));
    }
    for warning in warnings {
        lines(format_args!("warning: {warning}"));
    }
    print_text(&further_instructions(&directory, (&member, &node.host), &config))
}

/// Adds the authorities that a member trusts, and its revocation lists or later ones.
fn add_trust(
    like: &Config,
    authority: &Authority,
    directory: &Path,
    files: &mut NewFiles,
) -> Result<(), Failure> {
    let text = |all: &[Certificate]| all.iter().map(Certificate::pem).collect::<String>();
    let Some(tls) = like.tls.as_ref().filter(|_| like.peer_rules == PeerRules::Uri) else {
        let reason = "init adds nodes only to a cluster with peer_identity = \"uri\": copy the configuration of a member";
        return Err(Failure::new(Exit::Config, reason));
    };
    let trusted = Certificate::read_all(&tls.ca)?;
    let issuer = authority.certificate();
    if !trusted.iter().any(|root| root == issuer || issuer.is_issued_by(root)) {
        let remedy = "name the one that issues the certificates of nodes with --authority";
        return Err(pem::unusable(&tls.ca, format_args!("lacks this authority: {remedy}")));
    }
    files.add(directory.join(AUTHORITY_FILE), text(&trusted), PUBLIC);
    if let Some(path) = &like.client_ca {
        let of_clients = Certificate::read_all(path)?;
        files.add(directory.join(CLIENT_AUTHORITY_FILE), text(&of_clients), PUBLIC);
    }
    if let Some(path) = &like.revocation_lists {
        let mut lists = Lists::read(path)?;
        lists.add_all(&authority.surroundings().current_lists());
        files.add(directory.join(REVOKED_FILE), lists.pem(), PUBLIC);
    }
    Ok(())
}

/// An entry of the parent of a directory, which may be `.` or `..`.
fn beside(directory: &Path, name: &str) -> PathBuf {
    if directory.file_name().is_some() {
        directory.with_file_name(name)
    } else {
        directory.join("..").join(name)
    }
}
