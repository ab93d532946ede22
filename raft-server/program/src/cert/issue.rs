//! `cert ca`, `cert node` and `cert client`.

use std::path::{Path, PathBuf};

use clap::Args;
use raft_core::{ClusterId, NodeId};
use raft_server_operations::certificates::lifetime::Lifetime;
use raft_server_operations::certificates::{
    AUTHORITY_FILE, CLIENT_AUTHORITY_DIRECTORY, Certificate, Host, Lists, REVOKED_FILE, cluster_id,
    lifetime, pem,
};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::terminal::stderr::lines;
use raft_transport_quic::tls::PeerIdentity;

use super::authority::{Authority, Request, new_cluster_id};
use crate::client_file::ClientFile;
use crate::new_files::{NewFiles, PUBLIC};
use crate::output::print_text;

#[derive(Args, Debug)]
pub(crate) struct AuthorityArgs {
    /// The directory for ca.pem, ca.key and revoked.pem
    #[arg(long, value_name = "DIRECTORY", default_value = "authority")]
    out: PathBuf,
    /// The cluster for which it issues certificates [default: a new one]
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    cluster_id: Option<ClusterId>,
    /// Its name, to which random digits are added
    #[arg(long, default_value = "raft authority")]
    name: String,
    /// How long it is valid
    #[arg(long, value_name = "TIME", default_value = "3650d")]
    valid_for: Lifetime,
}

/// The authority that a command uses.
#[derive(Args, Debug)]
pub(super) struct AuthorityDirectory {
    /// The directory of the authority, with ca.pem and ca.key
    #[arg(long = "authority", value_name = "DIRECTORY", default_value = "authority")]
    pub(super) path: PathBuf,
}

/// What the certificates of nodes and of clients have alike.
#[derive(Args, Debug)]
struct IssueArgs {
    #[command(flatten)]
    authority: AuthorityDirectory,
    /// The cluster [default: that for which `cert ca` or `init` has made the authority]
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    cluster_id: Option<ClusterId>,
    /// How long the certificate is valid, such as 90d or 12h
    #[arg(long, value_name = "TIME", default_value = "365d")]
    valid_for: Lifetime,
}

#[derive(Args, Debug)]
pub(crate) struct NodeArgs {
    /// The id of the node
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    id: u64,
    /// Host names and IP addresses of the node, separated by commas. Only clients over TCP check them
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    host: Vec<Host>,
    /// The directory for node.pem and node.key [default: node-ID]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    #[command(flatten)]
    issue: IssueArgs,
}

#[derive(Args, Debug)]
pub(crate) struct ClientArgs {
    /// The name of the client, as roles have it
    #[arg(value_parser = client_name)]
    name: String,
    /// Also write a client file, with the endpoints, authorities and revocation lists of this one
    #[arg(long, value_name = "FILE")]
    like: Option<PathBuf>,
    /// The directory for client.pem and client.key [default: client-NAME]
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
    #[command(flatten)]
    issue: IssueArgs,
}

pub(super) fn authority(args: AuthorityArgs) -> Result<(), Failure> {
    let cluster = args.cluster_id.map_or_else(new_cluster_id, Ok)?;
    let mut files = NewFiles::default();
    let authority =
        Authority::create(&args.out, (&args.name, cluster), args.valid_for, &mut files)?;
    let lists =
        authority.empty_revocation_list()? + &authority.surroundings().current_lists().pem();
    files.add(authority.revoked_path(), lists, PUBLIC);
    files.write()?;
    print_text(&format!(
        "{}: an authority for cluster {cluster}, valid until {}\n\
         whoever has its ca.key can join the cluster: keep that file off the nodes",
        args.out.display(),
        lifetime::expiry(authority.certificate().expires())
    ))
}

pub(super) fn node(args: NodeArgs) -> Result<(), Failure> {
    let (authority, cluster) = args.issue.open()?;
    let holder = PeerIdentity::Node { cluster, node: NodeId(args.id) };
    let out = args.out.unwrap_or_else(|| format!("node-{}", args.id).into());
    let request = Request { holder, hosts: args.host, lifetime: args.issue.valid_for };
    write(&authority, &request, &out.join("node"), NewFiles::default())
}

pub(super) fn client(args: ClientArgs) -> Result<(), Failure> {
    let (authority, cluster) = args.issue.open()?;
    let out = args.out.unwrap_or_else(|| format!("client-{}", args.name).into());
    let mut files = NewFiles::default();
    if let Some(like) = &args.like {
        copy_client_file(like, &authority, &out, &mut files)?;
    }
    let holder = PeerIdentity::Client { cluster, name: args.name };
    let request = Request { holder, hosts: Vec::new(), lifetime: args.issue.valid_for };
    write(&authority, &request, &out.join("client"), files)?;
    let of_clients = args.issue.authority.path.with_file_name(CLIENT_AUTHORITY_DIRECTORY);
    if of_clients != args.issue.authority.path && of_clients.is_dir() {
        lines(format_args!(
            "warning: nodes with tls_client_ca refuse this certificate, unless that file has its authority; \
             did you mean --authority {}?",
            of_clients.display()
        ));
    }
    if args.like.is_some() {
        print_text(&format!("use it with --client {}", out.join("client.toml").display()))?;
    }
    Ok(())
}

impl IssueArgs {
    fn open(&self) -> Result<(Authority, ClusterId), Failure> {
        let authority = Authority::open(&self.authority.path)?;
        let cluster =
            self.cluster_id.or_else(|| authority.certificate().cluster()).ok_or_else(|| {
                let remedy = "names no cluster: add --cluster-id with the cluster_id of the nodes";
                pem::unusable(&self.authority.path.join(AUTHORITY_FILE), remedy)
            })?;
        Ok((authority, cluster))
    }
}

fn write(
    authority: &Authority,
    request: &Request,
    stem: &Path,
    mut files: NewFiles,
) -> Result<(), Failure> {
    let certificate = authority.issue(request, stem, &mut files)?;
    files.write()?;
    authority.warn_if_outlasted(&certificate);
    print_text(&format!(
        "{}: {}, valid until {}\n{}: its private key",
        stem.with_extension("pem").display(),
        request.holder,
        lifetime::expiry(certificate.expires()),
        stem.with_extension("key").display()
    ))
}

fn copy_client_file(
    like: &Path,
    authority: &Authority,
    out: &Path,
    files: &mut NewFiles,
) -> Result<(), Failure> {
    let read = ClientFile::read(like).and_then(|file| file.check_trust_paths(like).map(|()| file));
    let like = read.map_err(|error| Failure::new(Exit::Config, error))?;
    let authorities: String =
        Certificate::read_all(&like.ca)?.iter().map(Certificate::pem).collect();
    files.add(out.join(AUTHORITY_FILE), authorities, PUBLIC);
    if let Some(path) = &like.crl {
        let mut lists = Lists::read(path)?;
        lists.add_all(&authority.surroundings().current_lists());
        files.add(out.join(REVOKED_FILE), lists.pem(), PUBLIC);
    }
    let file = ClientFile {
        endpoints: like.endpoints,
        ca: AUTHORITY_FILE.into(),
        certificate: "client.pem".into(),
        key: "client.key".into(),
        crl: like.crl.map(|_| REVOKED_FILE.into()),
    };
    files.add(out.join("client.toml"), file.to_toml(), PUBLIC);
    Ok(())
}

fn client_name(text: &str) -> Result<String, &'static str> {
    let holder = PeerIdentity::Client { cluster: ClusterId::default(), name: text.to_owned() };
    let parsed = holder.to_string().parse::<PeerIdentity>();
    parsed.map(|_| text.to_owned()).map_err(|_| "write 1 to 64 letters, digits, `.`, `_` and `-`")
}
