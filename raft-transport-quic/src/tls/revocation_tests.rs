//! Revocation lists, at every place that verifies a chain.

use quinn::Side;
use raft_core::{ClusterId, NodeId};
use rcgen::{CrlDistributionPoint, CrlIssuingDistributionPoint, KeyIdMethod};
use rustls::pki_types::UnixTime;

use super::crypto::Crypto;
use super::current::Verifies;
use super::files::{Sources, TlsFiles};
use super::identity::PeerIdentity;
use super::issuer::{Issued, Issuer, KeyPair, KeyUsage, Template, revocation_list};
use super::loaded::Loaded;
use super::tcp_files::{TcpFiles, TcpLoaded};

const NODE: PeerIdentity = PeerIdentity::Node { cluster: ClusterId(1), node: NodeId(1) };

fn root(name: &str) -> Issued {
    Template::authority(name).serial(1).self_signed().unwrap()
}

fn authority(name: &str, serial: u64, by: &Issued) -> Issued {
    Template::authority(name).serial(serial).signed_by(by).unwrap()
}

fn key_of(issued: &Issued) -> KeyPair {
    KeyPair::from_pem(&issued.key_pem()).unwrap()
}

/// Another certificate for the key of an authority, with the serial number 6.
fn reissued(name: &str, authority: &Issued) -> Template {
    Template::authority(name).serial(6).key(key_of(authority))
}

fn holder(identity: &PeerIdentity, serial: u64, by: &Issued) -> Issued {
    Template::holder("holder", identity).serial(serial).signed_by(by).unwrap()
}

fn list(by: &Issuer, number: u64, serials: &[u64]) -> String {
    revocation_list(number, serials).signed_by(by).unwrap().pem().unwrap()
}

/// A node with each kind of rules, one with a separate CA file for clients, and a port with files of its own. Their own
/// certificates are of an authority that has no list.
struct Places {
    nodes: [Result<Loaded, String>; 2],
    of_clients: Result<Loaded, String>,
    port: Result<TcpLoaded, String>,
}

impl Places {
    fn load(trusted: &[&Issued], lists: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, content: &str| {
            std::fs::write(directory.path().join(name), content).unwrap();
            directory.path().join(name)
        };
        let ours = root("ours");
        let own = holder(&NODE, 2, &ours);
        let trusted: String = trusted.iter().map(|it| it.pem()).collect();
        let files = TlsFiles {
            ca: write("ca", &(ours.pem() + &trusted)),
            certificate: write("certificate", &own.pem()),
            key: write("key", &own.key_pem()),
        };
        let mut tcp = TcpFiles::new(files.certificate.clone(), files.key.clone());
        (tcp.ca, tcp.revocation_lists) = (Some(files.ca.clone()), Some(write("lists", lists)));
        let by_uri =
            Sources { revocation_lists: tcp.revocation_lists.clone(), ..Sources::of(files) };
        let by_address = Sources { holder: Some(NODE), ..by_uri.clone() };
        let mut separate =
            Sources { client_ca: Some(write("clients", &trusted)), ..by_uri.clone() };
        separate.files.ca = write("nodes", &ours.pem());
        let load = |it: Sources| Loaded::new(&it, &it.read().unwrap()).map_err(|it| it.to_string());
        Self {
            nodes: [by_uri, by_address].map(load),
            of_clients: load(separate),
            port: TcpLoaded::new(&tcp, &tcp.read().unwrap(), Crypto(None))
                .map_err(|it| it.to_string()),
        }
    }

    /// Whether the holders of a serial number are refused as revoked, if they present these authorities after that
    /// certificate. All places must agree.
    #[track_caller]
    fn refuse(&self, serial: u64, by: &Issued, presented: &[&Issued]) -> bool {
        let verify = |place: &dyn Verifies, identity, side| {
            let own = holder(identity, serial, by);
            let chain = [&own].into_iter().chain(presented.iter().copied());
            let chain: Vec<_> = chain.map(|it| it.der().clone()).collect();
            let refusal = place.verify_chain(&chain, side, UnixTime::now()).err();
            refusal
                .inspect(|reason| assert!(reason.contains("is revoked by"), "{reason}"))
                .is_some()
        };
        let client = PeerIdentity::Client { cluster: ClusterId(1), name: "web".to_owned() };
        let mut found = vec![
            verify(self.port.as_ref().unwrap(), &client, Side::Server),
            verify(self.of_clients.as_ref().unwrap(), &client, Side::Server),
        ];
        for node in &self.nodes {
            found.extend(
                [Side::Server, Side::Client]
                    .map(|side| verify(node.as_ref().unwrap(), &NODE, side)),
            );
        }
        assert!(found.iter().all(|it| *it == found[0]), "{found:?}");
        found[0]
    }

    /// Every place has one warning with each of these texts, and no other.
    #[track_caller]
    fn assert_warn(&self, expected: &[&str]) {
        let nodes = self.nodes.iter().chain([&self.of_clients]);
        let all = nodes.map(|it| &it.as_ref().unwrap().lists);
        for found in all.chain([&self.port.as_ref().unwrap().lists]).map(|it| it.warnings()) {
            assert_eq!(found.len(), expected.len(), "{found:?}");
            assert!(found.iter().zip(expected).all(|(it, text)| it.contains(text)), "{found:?}");
        }
    }

    #[track_caller]
    fn assert_fail(self, expected: &str) {
        let nodes = self.nodes.into_iter().chain([self.of_clients]).map(Result::err);
        for error in nodes.chain([self.port.err()]) {
            let error = error.expect(expected);
            assert!(error.contains("lists contains no") && error.contains(expected), "{error}");
        }
    }
}

#[test]
fn list_that_the_authority_of_its_name_has_not_signed_is_not_loaded() {
    let (ca, other) = (root("ca"), root("ca"));
    let (right, wrong) = (list(&ca, 2, &[]), list(&other, 1, &[]));
    for lists in [wrong.clone(), right.clone() + &wrong, wrong + &right] {
        Places::load(&[&ca], &lists).assert_fail("is not signed by the trusted authority");
    }
    let team = authority("team", 5, &ca);
    Places::load(&[&ca, &team], &list(&root("team"), 1, &[])).assert_fail("\"CN=team\"");
}

#[test]
fn list_of_a_form_that_is_not_supported_is_refused_with_the_remedy() {
    // Of `openssl ca -gencrl`. Only Python's `cryptography` makes a list of version 2 without extensions.
    for (form, lines) in [
        (
            "is of version 1",
            "MIGRMDkwCgYIKoZIzj0EAwIwDTELMAkGA1UEAwwCY2EXDTI2MTIzMDAxNDEzOVoXDTI3MDEwODAxNDEzOVowCgYIKoZIzj0EAwID\
             SAAwRQIgS2K7Wvse93oFdFtzLckrHzaTnlR61xIDo55i+BiWUOUCIQCmvmYnm9vLgH7fbL3KRv+GvBsPx5fcBWZzTkhxhY/2QA==",
        ),
        (
            "has no extensions",
            "MIGTMDwCAQEwCgYIKoZIzj0EAwIwDTELMAkGA1UEAwwCY2EXDTI2MTIzMDAwMDAwMFoXDTI3MDEwODAwMDAwMFowCgYIKoZIzj0E\
             AwIDRwAwRAIgKljzmWh/GL1oyqXxsfZevrzvOuLj8IDWfChDEypWR5QCIHZP98YMQE73hHSelLhn54sJapECDfP6mWXZrZ+rzDiD",
        ),
        (
            "is a delta list",
            "MIGzMFsCAQEwCgYIKoZIzj0EAwIwDTELMAkGA1UEAwwCY2EXDTI2MTIzMDAxNDEzOVoXDTI3MDEwODAxNDEzOVqgHTAbMA0GA1Ud\
             GwEB/wQDAgEBMAoGA1UdFAQDAgEBMAoGCCqGSM49BAMCA0gAMEUCIQCKjMUp3oMsLv6HEDi/Al2hoKkmtvViKdDSOVjKz8Gs3wIg\
             Fknz/60DaNgKMoTFo3Mhmj5Lys89KLyHSWAbwizMM9k=",
        ),
        (
            "is an indirect list",
            "MIG2MF0CAQEwCgYIKoZIzj0EAwIwDTELMAkGA1UEAwwCY2EXDTI2MTIzMDAxNDEzOVoXDTI3MDEwODAxNDEzOVqgHzAdMA8GA1Ud\
             HAEB/wQFMAOEAf8wCgYDVR0UBAMCAQIwCgYIKoZIzj0EAwIDSQAwRgIhALuX7qo47kqY+It/rbkpdToKBBye0BcrWtBwhQ4iXNkP\
             AiEApj7nkkDzlvSDtUCdIkBdZkrWSQzRTLoug2ly8OU8Jac=",
        ),
    ] {
        let lists = format!("-----BEGIN X509 CRL-----\n{lines}\n-----END X509 CRL-----\n");
        Places::load(&[&root("ca")], &lists).assert_fail(&format!("{form}: have that authority"));
    }
}

#[test]
fn list_of_an_authority_outside_of_the_ca_file_is_reported_and_locks_nobody_else_out() {
    let ca = root("ca");
    let team = authority("team", 5, &ca);
    // The list of another key has the higher number.
    let places = Places::load(&[&ca], &(list(&team, 1, &[7]) + &list(&root("team"), 2, &[])));
    places.assert_warn(&["\"CN=team\" cannot be verified"; 2]);
    assert_eq!([7, 8].map(|serial| places.refuse(serial, &team, &[&team])), [true, false]);
    assert!(!places.refuse(7, &ca, &[]));

    // Not every list identifies its key.
    let lists = [(&team, 1, &[7][..]), (&root("team"), 2, &[])].map(|(by, number, serials)| {
        let mut params = revocation_list(number, serials);
        params.key_identifier_method = KeyIdMethod::PreSpecified(vec![0]);
        params.signed_by(by).unwrap().pem().unwrap()
    });
    assert!(Places::load(&[&ca], &lists.concat()).refuse(7, &team, &[&team]));
}

#[test]
fn list_of_an_intermediate_authority_that_may_not_sign_lists_locks_nobody_else_out() {
    let ca = root("ca");
    let limited = Template::authority("team").serial(5).key_usages(&[KeyUsage::KeyCertSign]);
    let team = limited.signed_by(&ca).unwrap();
    let signer = Template::new("team").issuer(key_of(&team));
    let places = Places::load(&[&ca], &list(&signer, 1, &[7]));
    assert_eq!([7, 8].map(|serial| places.refuse(serial, &team, &[&team])), [true, false]);
}

/// `cert revoke` of release 0.1.2 writes such lists.
#[test]
fn list_that_misnames_its_authority_counts_and_is_reported() {
    let ca = root("ca");
    let team = authority("team", 5, &ca);
    let misnamed = |by, serial| list(&Template::new("part").issuer(key_of(by)), 1, &[serial]);
    let places = Places::load(&[&ca], &(misnamed(&ca, 7) + &misnamed(&team, 8)));
    places
        .assert_warn(&["is signed by a trusted authority with another name", "cannot be verified"]);
    assert_eq!([7, 8].map(|serial| places.refuse(serial, &ca, &[])), [true, false]);
    assert_eq!([7, 8].map(|serial| places.refuse(serial, &team, &[&team])), [false, true]);
}

#[test]
fn every_list_of_an_authority_counts_unless_a_later_one_replaces_it() {
    let ca = root("ca");
    let partition = |number, serial: u64| {
        let mut params = revocation_list(number, &[serial]);
        let uris = vec![format!("http://lists.test/{serial}")];
        let distribution_point = CrlDistributionPoint { uris };
        params.issuing_distribution_point =
            Some(CrlIssuingDistributionPoint { distribution_point, scope: None });
        params.signed_by(&ca).unwrap().pem().unwrap()
    };
    for (lists, refused, warnings) in [
        ([list(&ca, 1, &[7]), list(&ca, 1, &[8])], [true, true], &[][..]),
        ([partition(1, 7), partition(2, 8)], [true, true], &[]),
        ([list(&ca, 1, &[7]), list(&ca, 2, &[7, 8])], [true, true], &[]),
        ([list(&ca, 1, &[7]), list(&ca, 2, &[8])], [false, true], &["a higher CRL number"]),
        ([list(&ca, 1, &[7]), format!(" {}", list(&ca, 2, &[8]))], [true, false], &["first line"]),
    ] {
        let places = Places::load(&[&ca], &lists.concat());
        assert_eq!([7, 8].map(|serial| places.refuse(serial, &ca, &[])), refused);
        places.assert_warn(warnings);
    }
}

#[test]
fn revoked_intermediate_authority_is_refused_whatever_is_trusted_and_presented() {
    let ca = root("ca");
    let (team, other) = (authority("team", 5, &ca), authority("other", 6, &ca));
    let below = authority("below", 9, &team);
    let lists = list(&ca, 1, &[5]);
    // Each of the two is in the CA file, in the chain, or in both.
    for (in_file, in_chain) in (0..4).flat_map(|file| (0..4).map(move |chain| (file, chain))) {
        let some =
            |bits: u8| [(1, &below), (2, &team)].into_iter().filter(move |it| bits & it.0 > 0);
        if in_file | in_chain == 3 {
            let trusted: Vec<_> = some(in_file).map(|it| it.1).chain([&ca, &other]).collect();
            let presented: Vec<_> = some(in_chain).map(|it| it.1).collect();
            let places = Places::load(&trusted, &lists);
            assert!(places.refuse(7, &below, &presented), "{in_file} {in_chain}");
            assert!(!places.refuse(5, &other, &[]) && !places.refuse(7, &ca, &[]));
        }
    }
    Places::load(&[&ca, &team, &below], &lists).assert_warn(&[
        "\"CN=team\" in the CA file is revoked",
        "\"CN=below\" in the CA file is revoked",
    ]);
    Places::load(&[&ca, &below], &lists)
        .assert_warn(&["even if its issuer \"CN=team\" is revoked"]);
    assert!(Places::load(&[&team], &lists).refuse(7, &team, &[]), "the root need not be trusted");
}

#[test]
fn other_certificate_for_the_key_of_a_revoked_authority_admits_nobody() {
    let (ca, partner) = (root("ca"), root("partner"));
    let team = authority("team", 5, &ca);
    let again = |name, by: &Issued| reissued(name, &team).signed_by(by).unwrap();
    let itself = reissued("team", &team).self_signed().unwrap();
    for form in [again("team", &ca), again("team", &partner), again("renamed", &ca), itself] {
        let lists = list(&ca, 1, &[5]);
        assert!(Places::load(&[&ca, &partner, &team], &lists).refuse(7, &form, &[&form]));
        assert!(Places::load(&[&ca, &form, &team], &lists).refuse(7, &form, &[]));
        assert!(!Places::load(&[&ca, &form], &lists).refuse(7, &form, &[]), "it was replaced");
    }
}

#[test]
fn warning_names_the_revoked_certificate_of_a_reissued_authority() {
    let ca = root("ca");
    let team = authority("team", 5, &ca);
    let again = reissued("team", &team).signed_by(&ca).unwrap();
    Places::load(&[&ca, &team, &again], &list(&ca, 1, &[5]))
        .assert_warn(&["with the serial number 5", "reissued, remove just the certificate 5"]);
}

#[test]
fn serial_number_of_a_root_revokes_only_what_that_has_issued_with_it() {
    let ca = root("ca");
    let places = Places::load(&[&ca], &list(&ca, 1, &[1]));
    assert_eq!([1, 2].map(|serial| places.refuse(serial, &ca, &[&ca])), [true, false]);
    places.assert_warn(&["to withdraw a root, remove it from the CA file"]);
    let next_key = authority("ca", 1, &ca);
    assert!(places.refuse(2, &next_key, &[&next_key]));
}

/// The other side chooses the chain.
#[test]
fn chain_that_takes_too_many_signatures_to_check_is_refused() {
    let ca = root("ca");
    let (revoked, team) = (authority("team", 5, &ca), authority("team", 6, &ca));
    let places = Places::load(&[&ca], &list(&ca, 1, &[5]));
    let own = holder(&NODE, 7, &team);
    let lists = &places.port.as_ref().unwrap().lists;
    let is_refused = |copies| {
        let chain = [vec![team.der().clone()], vec![revoked.der().clone(); copies]].concat();
        lists.refusal(own.der(), &chain).is_some()
    };
    assert_eq!([100, 101].map(is_refused), [false, true]);
}
