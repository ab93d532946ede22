//! `cert renew`. A renewed certificate has the same key, so that one file changes: a running node never finds a
//! certificate and a key that do not match, and the key need not leave its machine.

use std::path::{Path, PathBuf};

use clap::Args;
use rcgen::SubjectPublicKeyInfo;

use super::authority::{AUTHORITY_FILE, Authority, REVOKED_FILE, Request};
use super::certificate::Certificate;
use super::host::Host;
use super::issue::AuthorityDirectory;
use super::pem;
use super::revocations::Revocations;
use crate::cli::lifetime::{self, Lifetime};
use crate::cli::new_files::{self, NewFiles};
use crate::cli::output::print_text;
use crate::exit::{Exit, Failure};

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
    let _lock = authority.lock()?;
    let issuers = Issuers::read(args, &authority)?;
    let mut renewals = Vec::new();
    for path in &args.files {
        let earlier = issuers.renewable(path)?;
        renewals.push((path, renewed(path, &earlier, &authority, args)?, earlier));
    }
    for (path, renewed, earlier) in renewals {
        let mut copies = NewFiles::default();
        authority.record(&renewed, &mut copies);
        if earlier.is_issued_by(authority.certificate()) {
            authority.record(&earlier, &mut copies);
        }
        copies.write()?;
        new_files::replace(path, &authority.chain_pem(&renewed))?;
        authority.warn_if_outlasted(&renewed);
        let end = lifetime::expiry(renewed.expires());
        print_text(&format!("{}: {}, valid until {end}", path.display(), renewed.name()))?;
    }
    Ok(())
}

/// The authorities whose certificates may be renewed, each with what it has revoked.
struct Issuers(Vec<(Certificate, Revocations)>);

impl Issuers {
    fn read(args: &RenewArgs, authority: &Authority) -> Result<Self, Failure> {
        let own = authority.certificate();
        let mut found = vec![(own.clone(), Revocations::read(&authority.revoked_path(), own)?)];
        if let Some(directory) = &args.issued_by {
            for other in Certificate::read_all(&directory.join(AUTHORITY_FILE))? {
                let revocations = Revocations::read(&directory.join(REVOKED_FILE), &other)?;
                found.push((other, revocations));
            }
        }
        Ok(Self(found))
    }

    /// The certificate in a file, if one of these authorities has issued it and not revoked it.
    fn renewable(&self, path: &Path) -> Result<Certificate, Failure> {
        let certificate = Certificate::read(path)?;
        if pem::read(path)?.iter().any(|block| block.label != pem::CERTIFICATE) {
            return Err(pem::unusable(
                path,
                "also contains a key or other data: move that to a file of its own",
            ));
        }
        match self.0.iter().find(|(issuer, _)| certificate.is_issued_by(issuer)) {
            None => Err(pem::unusable(
                path,
                format_args!(
                    "is of another authority ({}): name that one with --authority, or with --issued-by to move \
                     the certificate to this one",
                    certificate.fields().issuer()
                ),
            )),
            Some((_, revocations)) if revocations.contains(&certificate) => Err(pem::unusable(
                path,
                "is revoked, and a renewal would keep its key: issue a new one with `cert node` or `cert client`",
            )),
            Some(_) => Ok(certificate),
        }
    }
}

fn renewed(
    path: &Path,
    earlier: &Certificate,
    authority: &Authority,
    args: &RenewArgs,
) -> Result<Certificate, Failure> {
    let holder = earlier.holder().ok_or_else(|| {
        pem::unusable(
            path,
            "names no node or client; an authority is not renewed, but replaced by a new one",
        )
    })?;
    let key =
        SubjectPublicKeyInfo::from_der(earlier.fields().public_key().raw).map_err(|error| {
            pem::unusable(path, format_args!("has a key that is not supported: {error}"))
        })?;
    let hosts = if args.host.is_empty() { earlier.hosts() } else { args.host.clone() };
    authority.certify(&Request { holder, hosts, lifetime: args.valid_for }, &key)
}
