//! `cert revoke`.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use raft_server_operations::certificates::{
    AUTHORITY_FILE, Certificate, ClusterDirectory, Lists, Revocations, pem,
};
use raft_server_operations::process::exit::Failure;
use raft_server_operations::terminal::printable::one_line;
use raft_server_operations::terminal::stderr::lines;
use raft_transport_quic::tls::{PeerIdentity, RevocationLists};

use super::authority::{Authority, copies};
use super::issue::AuthorityDirectory;
use crate::new_files;
use crate::output::print_text;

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

/// Extends `revoked.pem` in the directory of the authority, and gives the current lists of all authorities of the
/// cluster to that file and to its copies: whichever of them goes to a node, no revocation is lost.
pub(super) fn run(args: &RevokeArgs) -> Result<(), Failure> {
    let authority = Authority::open(&args.authority.path)?;
    let around = authority.surroundings();
    let _locks = (around.lock(), authority.lock()?);
    let path = authority.revoked_path();
    let mut revocations = Revocations::read(&path, authority.certificate())?;
    for (copy, _) in around.list_files() {
        if let Err(failure) = revocations.include_copy(&copy, authority.certificate()) {
            warn(failure);
        }
    }
    let mut text = String::new();
    let selected = selected(args, &authority)?;
    for certificate in &selected {
        let state =
            if revocations.contains(certificate) { "was revoked before" } else { "is revoked" };
        text += &format!(
            "{} with the serial number {} {state}\n",
            certificate.name(),
            certificate.serial()
        );
        revocations.add(certificate);
    }
    let mut current = authority.sign(&revocations)?;
    current.add_all(&around.current_lists());
    let mut trusted = read_trusted(&authority.directory().join(AUTHORITY_FILE))?;
    trusted.extend(around.authorities.iter().map(|(_, it)| it.clone()));
    replace_if_effective(&path, &current, &trusted, &selected)?;
    for (copy, earlier) in around.list_files() {
        let mut lists = earlier.clone();
        lists.add_all(&current);
        if lists != earlier
            && let Err(failure) = replace_if_effective(&copy, &lists, &trusted, &selected)
        {
            warn(failure);
        }
    }
    if authority
        .certificate()
        .fields()
        .key_usage()
        .is_ok_and(|it| it.is_some_and(|it| !it.value.crl_sign()))
    {
        lines(format_args!(
            "warning: the authority lacks the key usage cRLSign: other programs, and nodes before release 0.1.3, may \
             refuse its list or all its certificates"
        ));
    }
    warn_of_other_authorities(&authority, &around, &selected, &current);
    print_text(&format!(
        "{text}this takes effect when {} is the tls_crl file of every node, and its etcd_tls_crl file if it has one",
        path.display()
    ))
}

/// A node with lists does not load a CA file in which one name has two keys.
fn read_trusted(path: &Path) -> Result<Vec<Certificate>, Failure> {
    let all = Certificate::read_all(path)?;
    let name = |it: &Certificate| it.fields().subject().as_raw().to_vec();
    let has_twin = |one: &&Certificate| {
        all.iter().any(|other| name(other) == name(one) && !other.has_key_of(one))
    };
    let Some(twin) = all.iter().find(has_twin) else { return Ok(all) };
    let fault = format!(
        "has two authorities with the name {}, with which nodes load no list: remove one here and from their CA files",
        twin.name()
    );
    Err(pem::unusable(path, fault))
}

/// Writes lists only if a node that trusts these authorities loads them, and then refuses each revoked certificate.
fn replace_if_effective(
    path: &Path,
    lists: &Lists,
    trusted: &[Certificate],
    revoked: &[Certificate],
) -> Result<(), Failure> {
    let unchanged =
        |fault: &dyn Display| pem::unusable(path, format_args!("is unchanged, because {fault}"));
    let (text, trusted) = (lists.pem(), trusted.iter().map(|it| it.der().into()));
    let loaded = RevocationLists::new(path, text.as_bytes(), &trusted.collect::<Vec<_>>(), &[])
        .map_err(|error| unchanged(&format_args!("nodes would not load it: {error}")))?;
    if let Some(accepted) =
        revoked.iter().find(|it| loaded.refusal(&it.der().into(), &[]).is_none())
    {
        return Err(unchanged(&format_args!(
            "nodes would still accept {}: revoke it with the authority's own tools",
            accepted.name()
        )));
    }
    new_files::replace(path, &text)
}

/// A fault in the files of others does not hold up a revocation.
fn warn(failure: Failure) {
    lines(format_args!("warning: {}", failure.into_message()));
}

/// Names the certificates that other authorities have issued for the revoked keys, and have not revoked.
fn warn_of_other_authorities(
    authority: &Authority,
    around: &ClusterDirectory,
    revoked: &[Certificate],
    current: &Lists,
) {
    let directories = around.authorities.iter().map(|(directory, _)| directory.as_path());
    let directories = directories.chain([authority.directory()]);
    let mut valid: Vec<_> = directories.flat_map(|it| copies(it).map_err(warn)).flatten().collect();
    let keys: BTreeSet<_> = revoked.iter().map(Certificate::public_key).collect();
    valid.retain(|it| keys.contains(&it.public_key()) && !current.contains(it));
    valid.sort();
    valid.dedup();
    for certificate in valid {
        let issuer = around.authorities.iter().find(|(_, it)| certificate.is_issued_by(it));
        let remedy = issuer.map_or_else(
            || "revoke it there too".to_owned(),
            |(directory, _)| format!("revoke it too, with --authority {}", directory.display()),
        );
        let warning = one_line(format_args!(
            "{} has a certificate for the same key from {}, which nodes accept while they trust that \
             authority: {remedy}",
            certificate.name(),
            certificate.fields().issuer()
        ));
        lines(format_args!("warning: {warning}"));
    }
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
        selected.push(certificate);
    }
    let keys: BTreeSet<_> = selected.iter().map(Certificate::public_key).collect();
    selected.extend(issued.iter().filter(|other| keys.contains(&other.public_key())).cloned());
    let node = args.node.map(|id| format!("node {id}"));
    let client = args.client.as_ref().map(|name| format!("client {name}"));
    for wanted in node.into_iter().chain(client) {
        let is_wanted = |certificate: &&Certificate| {
            certificate.holder().is_some_and(|it| short_name(&it) == wanted)
        };
        let found: Vec<_> = issued.iter().filter(is_wanted).cloned().collect();
        if found.is_empty() {
            let fault = format!(
                "has no copy of a certificate of {wanted}: name its authority with --authority, or its file"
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
