//! Certificates of a test cluster.

use std::path::{Path, PathBuf};

use raft_core::{ClusterId, NodeId};
use raft_server::certificates::{Authority, Validity};
use raft_transport_quic::tls::{PeerIdentity, TlsFiles, TlsIdentity};

pub(crate) const CLUSTER: ClusterId = ClusterId(0xc1);

/// An authority that issues certificates for one cluster.
pub(super) struct Issuer(Authority);

impl Issuer {
    pub(super) fn new() -> Self {
        Self(Authority::new("the tests").unwrap())
    }

    pub(super) fn node(&self, node: u64) -> TlsIdentity {
        self.issue(&PeerIdentity::Node { cluster: CLUSTER, node: NodeId(node) })
    }

    pub(super) fn client(&self) -> TlsIdentity {
        self.client_of(CLUSTER)
    }

    pub(super) fn client_of(&self, cluster: ClusterId) -> TlsIdentity {
        self.issue(&PeerIdentity::Client { cluster, name: "tester".to_owned() })
    }

    pub(super) fn client_named(&self, name: &str) -> TlsIdentity {
        self.issue(&PeerIdentity::Client { cluster: CLUSTER, name: name.to_owned() })
    }

    /// Writes the files that a client needs: the authority, the certificate and the key.
    pub(super) fn client_files(&self, directory: &Path) -> [PathBuf; 3] {
        let files = ["ca.pem", "client.pem", "client.key"].map(|name| directory.join(name));
        let holder = PeerIdentity::Client { cluster: CLUSTER, name: "tester".to_owned() };
        let issued = self.0.issue(&holder, Validity::ten_years()).unwrap();
        std::fs::write(&files[0], self.0.certificate_pem()).unwrap();
        issued.write(&files[1], &files[2]).unwrap();
        files
    }

    fn issue(&self, holder: &PeerIdentity) -> TlsIdentity {
        let issued = self.0.issue(holder, Validity::ten_years()).unwrap();
        let named = |name: &str| name.into();
        let files = TlsFiles { ca: named("ca"), certificate: named("cert"), key: named("key") };
        TlsIdentity::from_pem(
            &files,
            self.0.certificate_pem().as_bytes(),
            issued.certificate_pem.as_bytes(),
            issued.key_pem.as_bytes(),
        )
        .unwrap()
    }
}
