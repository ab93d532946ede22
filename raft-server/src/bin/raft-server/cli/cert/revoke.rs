//! `cert revoke`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use raft_transport_quic::tls::PeerIdentity;

use super::authority::Authority;
use super::certificate::Certificate;
use super::issue::AuthorityDirectory;
use super::pem;
use super::revocations::Revocations;
use crate::cli::new_files;
use crate::cli::output::print_text;
use crate::exit::Failure;

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("revoked").required(true).multiple(true)))]
pub(crate) struct RevokeArgs {
    /// The certificates. Earlier and later ones for the same keys are revoked with them
    #[arg(value_name = "FILE", group = "revoked")]
    files: Vec<PathBuf>,
    /// Revoke all certificates that were issued to this node
    #[arg(long, value_name = "ID", group = "revoked")]
    node: Option<u64>,
    /// Revoke all certificates that were issued to this client
    #[arg(long, value_name = "NAME", group = "revoked")]
    client: Option<String>,
    #[command(flatten)]
    authority: AuthorityDirectory,
}

/// Extends `revoked.pem` in the directory of the authority, or writes it.
pub(super) fn run(args: &RevokeArgs) -> Result<(), Failure> {
    let authority = Authority::open(&args.authority.path)?;
    let _lock = authority.lock()?;
    let path = authority.revoked_path();
    let mut revocations = Revocations::read(&path, authority.certificate())?;
    let mut text = String::new();
    for certificate in selected(args, &authority)? {
        let state =
            if revocations.contains(&certificate) { "was revoked before" } else { "is revoked" };
        text += &format!(
            "{} with the serial number {} {state}\n",
            certificate.name(),
            certificate.serial()
        );
        revocations.add(&certificate);
    }
    new_files::replace(&path, &authority.sign(&revocations)?)?;
    print_text(&format!(
        "{text}this takes effect when {} is in the tls_crl file of every node",
        path.display()
    ))
}

/// The certificates that the arguments name, each once.
fn selected(args: &RevokeArgs, authority: &Authority) -> Result<Vec<Certificate>, Failure> {
    let issued = authority.issued()?;
    let mut selected = Vec::new();
    for path in &args.files {
        let certificate = Certificate::read(path)?;
        if certificate == *authority.certificate() {
            return Err(pem::unusable(path, "is the authority itself: replace it by a new one"));
        }
        if !certificate.is_issued_by(authority.certificate()) {
            let issuer = certificate.fields().issuer().to_string();
            return Err(pem::unusable(
                path,
                format_args!("is of another authority ({issuer}): name that one with --authority"),
            ));
        }
        selected.extend(issued.iter().filter(|other| other.has_key_of(&certificate)).cloned());
        selected.push(certificate);
    }
    let node = args.node.map(|id| format!("node {id}"));
    let client = args.client.as_ref().map(|name| format!("client {name}"));
    for wanted in node.into_iter().chain(client) {
        let is_wanted = |certificate: &&Certificate| {
            certificate.holder().is_some_and(|it| short_name(&it) == wanted)
        };
        let found: Vec<_> = issued.iter().filter(is_wanted).cloned().collect();
        if found.is_empty() {
            let fault = format_args!(
                "has no copy of a certificate of {wanted}: name the file of the certificate"
            );
            return Err(pem::unusable(&args.authority.path, fault));
        }
        selected.extend(found);
    }
    selected.sort();
    selected.dedup();
    Ok(selected)
}

fn short_name(holder: &PeerIdentity) -> String {
    match holder {
        PeerIdentity::Node { node, .. } => format!("node {node}"),
        PeerIdentity::Client { name, .. } => format!("client {name}"),
    }
}
