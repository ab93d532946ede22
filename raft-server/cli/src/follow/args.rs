//! The flags that name the two clusters.

use std::path::PathBuf;

use clap::Args;
use raft_server_operations::process::exit::{Exit, Failure};

use super::client::Client;
use super::endpoints::{Endpoints, Url};
use super::sides::Sides;

#[derive(Args, Debug)]
#[command(next_help_heading = "The source and the new cluster")]
pub(crate) struct SidesArgs {
    /// Client URLs of the source: a running etcd 3.4 to 3.7
    #[arg(long, value_name = "URLS", value_delimiter = ',', requires_all = ["to", "task"])]
    from: Vec<Url>,
    /// Certificate authority of the source (PEM)
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<PathBuf>,
    /// Certificate of this client for the source (PEM)
    #[arg(long, value_name = "FILE", requires = "from_key")]
    from_cert: Option<PathBuf>,
    /// Its private key (PEM)
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
    /// User of the source with the role root
    #[arg(long, value_name = "NAME", requires = "from_password_file")]
    from_user: Option<String>,
    /// File with its password
    #[arg(long, value_name = "FILE", requires = "from_user")]
    from_password_file: Option<PathBuf>,
    /// URLs of the etcd ports of the new cluster
    #[arg(long, value_name = "URLS", value_delimiter = ',', requires = "from")]
    to: Vec<Url>,
    /// Certificate authority of the new cluster (PEM)
    #[arg(long, value_name = "FILE")]
    to_cacert: Option<PathBuf>,
    /// Certificate of this client for the new cluster (PEM)
    #[arg(long, value_name = "FILE", requires = "to_key")]
    to_cert: Option<PathBuf>,
    /// Its private key (PEM)
    #[arg(long, value_name = "FILE", requires = "to_cert")]
    to_key: Option<PathBuf>,
    /// User of the new cluster with the role root
    #[arg(long, value_name = "NAME", requires = "to_password_file")]
    to_user: Option<String>,
    /// File with its password
    #[arg(long, value_name = "FILE", requires = "to_user")]
    to_password_file: Option<PathBuf>,
}

impl SidesArgs {
    /// Reads the certificates. Nothing is connected yet.
    pub(super) fn load(self) -> Result<Sides, Failure> {
        let unusable = |text| Failure::new(Exit::Config, text);
        let (from, to) = (self.from_cert.zip(self.from_key), self.to_cert.zip(self.to_key));
        let from = Endpoints::new("--from", self.from, self.from_cacert, from).map_err(unusable)?;
        let to = Endpoints::new("--to", self.to, self.to_cacert, to).map_err(unusable)?;
        let source = Client::new("the source", from, self.from_user.zip(self.from_password_file));
        let target = Client::new("the new cluster", to, self.to_user.zip(self.to_password_file));
        Ok(Sides::new(source, target))
    }
}
