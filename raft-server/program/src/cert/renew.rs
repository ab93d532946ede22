//! `cert renew`. A renewed certificate has the same key, so that one file changes: a running node never finds a
//! certificate and a key that do not match, and the key need not leave its machine.

use std::path::{Path, PathBuf};

use clap::Args;
use raft_server_operations::certificates::lifetime::Lifetime;
use raft_server_operations::certificates::{
    AUTHORITY_FILE, Certificate, ClusterDirectory, Host, REVOKED_FILE, Revocations, lifetime, pem,
};
use raft_server_operations::process::exit::{Exit, Failure};
use rcgen::SubjectPublicKeyInfo;

use super::authority::{Authority, Request, copies};
use super::issue::AuthorityDirectory;
use crate::new_files;
use crate::new_files::NewFiles;
use crate::output::print_text;

#[derive(Args, Debug)]
pub(crate) struct RenewArgs {
    /// The certificates of nodes or clients. They may have expired; their keys are not needed
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    authority: AuthorityDirectory,
    /// How long they are valid from now, such as 90d or 12h
    #[arg(long, value_name = "TIME", default_value = "365d")]
    valid_for: Lifetime,
    /// Host names and IP addresses in place of the present ones, separated by commas; for one file
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    host: Vec<Host>,
    /// The directory of the authority that has issued them, if that is another one. Its key is not needed
    #[arg(long, value_name = "DIRECTORY")]
    issued_by: Option<PathBuf>,
}

/// Renews all files, or none if one of them cannot be renewed.
pub(super) fn run(args: &RenewArgs) -> Result<(), Failure> {
    if !args.host.is_empty() && args.files.len() > 1 {
        return Err(Failure::new(
            Exit::Failure,
            "--host is for one certificate: renew them one by one",
        ));
    }
    let authority = Authority::open(&args.authority.path)?;
    let around = authority.surroundings();
    let _locks = (around.lock(), authority.lock()?);
    let issuers = Issuers::read(args, &authority, around)?;
    let mut renewals = Vec::new();
    for path in &args.files {
        let (earlier, signer) = issuers.renewable(path)?;
        let signer = Authority::open(signer)?;
        renewals.push((path, renewed(path, &earlier, &signer, args)?, earlier, signer));
    }
    for (path, renewed, earlier, signer) in renewals {
        let mut copies = NewFiles::default();
        signer.record(&renewed, &mut copies);
        signer.record(&earlier, &mut copies);
        copies.write()?;
        new_files::replace(path, &signer.chain_pem(&renewed))?;
        signer.warn_if_outlasted(&renewed);
        let (end, by) = (lifetime::expiry(renewed.expires()), signer.directory().display());
        let (path, name) = (path.display(), renewed.name());
        print_text(&format!("{path}: {name}, valid until {end}, issued by {by}"))?;
    }
    Ok(())
}

/// The authorities whose certificates may be renewed.
struct Issuers {
    /// That of `--authority`, and then those of `--issued-by`, each with its directory.
    named: Vec<(PathBuf, Certificate)>,
    around: ClusterDirectory,
}

impl Issuers {
    fn read(
        args: &RenewArgs,
        authority: &Authority,
        around: ClusterDirectory,
    ) -> Result<Self, Failure> {
        let mut named = vec![(authority.directory().to_owned(), authority.certificate().clone())];
        if let Some(directory) = &args.issued_by {
            let others = Certificate::read_all(&directory.join(AUTHORITY_FILE))?;
            named.extend(others.into_iter().map(|other| (directory.clone(), other)));
        }
        Ok(Self { named, around })
    }

    /// The certificate in a file, and the directory of the authority that is to renew it.
    fn renewable(&self, path: &Path) -> Result<(Certificate, &Path), Failure> {
        let certificate = Certificate::read(path)?;
        if pem::read(path)?.iter().any(|block| block.label != pem::CERTIFICATE) {
            return Err(pem::unusable(
                path,
                "also contains a key or other data: move that to a file of its own",
            ));
        }
        let chosen = &self.named[0];
        let is_of_clients = |authority: &Certificate| self.around.is_of_clients(authority);
        let has_issued = |(_, it): &&(PathBuf, Certificate)| certificate.is_issued_by(it);
        // The authorities of nodes and of clients stand in for each other. A successor does so only on request.
        let counterpart = self.around.authorities.iter().find(has_issued);
        let counterpart =
            counterpart.filter(|(_, it)| is_of_clients(it) != is_of_clients(&chosen.1));
        let named = self.named.iter().find(has_issued).map(|issuer| (issuer, chosen));
        let Some((issuer, signer)) = named.or_else(|| counterpart.map(|it| (it, it))) else {
            return Err(pem::unusable(
                path,
                format_args!(
                    "is of another authority ({}): name that one with --authority; --issued-by is for \
                     replacing an authority",
                    certificate.fields().issuer()
                ),
            ));
        };
        let is_node = certificate.holder().is_some_and(|holder| holder.node().is_some());
        if is_node && (is_of_clients(&issuer.1) || is_of_clients(&signer.1)) {
            let fault = "names a node, and an authority of clients makes no nodes: renew or issue it with \
                         the authority of the nodes alone";
            return Err(pem::unusable(path, fault));
        }
        if !is_node && issuer.1 != signer.1 && self.around.is_of_nodes(&signer.1) {
            let fault = format!(
                "names a client, and the nodes refuse clients of {}: leave out --issued-by, or name an \
                 authority of clients with --authority",
                signer.0.display()
            );
            return Err(pem::unusable(path, fault));
        }
        self.check_key(path, &certificate, [issuer, signer])?;
        Ok((certificate, &signer.0))
    }

    /// Refuses a key for which any of the authorities has revoked a certificate.
    fn check_key(
        &self,
        path: &Path,
        certificate: &Certificate,
        involved: [&(PathBuf, Certificate); 2],
    ) -> Result<(), Failure> {
        for entry in self.named.iter().chain(&self.around.authorities) {
            let (directory, authority) = entry;
            let mut of_key = copies(directory)?;
            of_key.push(certificate.clone());
            of_key.retain(|it| it.has_key_of(certificate) && it.is_issued_by(authority));
            if of_key.is_empty() && !involved.contains(&entry) {
                continue;
            }
            let revocations = Revocations::read(&directory.join(REVOKED_FILE), authority)?;
            if of_key.iter().any(|it| revocations.contains(it)) {
                let fault = format!(
                    "has a key that is revoked in {}, and a renewal would keep it: issue a new one with \
                     `cert node` or `cert client`",
                    directory.display()
                );
                return Err(pem::unusable(path, fault));
            }
        }
        Ok(())
    }
}

fn renewed(
    path: &Path,
    earlier: &Certificate,
    authority: &Authority,
    args: &RenewArgs,
) -> Result<Certificate, Failure> {
    let holder = earlier.holder().ok_or_else(|| {
        let fault = if earlier.fields().is_ca() || earlier.is_root() {
            "names no node or client; an authority is not renewed, but replaced by a new one"
        } else {
            "names no node or client in a raft:// URI: renew it with the tool that issued it, and overwrite \
             the files. A running node reloads them"
        };
        pem::unusable(path, fault)
    })?;
    let key =
        SubjectPublicKeyInfo::from_der(earlier.fields().public_key().raw).map_err(|error| {
            pem::unusable(path, format_args!("has a key that is not supported: {error}"))
        })?;
    let hosts = if args.host.is_empty() { earlier.hosts() } else { args.host.clone() };
    authority.certify(&Request { holder, hosts, lifetime: args.valid_for }, &key)
}
