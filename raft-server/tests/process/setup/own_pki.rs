//! Revocations with authorities that OpenSSL has made.

use std::process::Command;

use raft_transport_quic::tls::{TlsFiles, TlsLoader};

use super::directory::Directory;
use crate::process::poll::until_true;
use crate::process::program::{Finished, command_of, finish};

const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const AUTHORITY: &str = "-addext basicConstraints=critical,CA:TRUE";

/// A directory of `init` with one node, in which authorities are added.
struct Pki(Directory);

impl Pki {
    fn new() -> Option<Self> {
        if Command::new("openssl").arg("version").output().is_err() {
            tidy::skip("openssl is not installed");
            return None;
        }
        Some(Self(Directory::init("--nodes 127.0.0.1")))
    }

    fn try_openssl(&self, line: &str) -> Finished {
        finish(
            command_of("openssl", &[]).args(line.split_whitespace()).current_dir(self.0.path("")),
        )
    }

    fn openssl(&self, line: &str) {
        self.try_openssl(line).success();
    }

    /// Writes `STEM.pem` and `STEM.key`, without the extensions that the machine configures.
    fn issue(&self, stem: &str, key: &str, by: Option<&str>, flags: &str) {
        std::fs::create_dir_all(self.0.path(stem).parent().unwrap()).unwrap();
        self.0.write("req.cnf", "[req]\ndistinguished_name=n\nstring_mask=default\n[n]\n");
        let by = by.map(|by| format!("-CA {by}/ca.pem -CAkey {by}/ca.key")).unwrap_or_default();
        self.openssl(&format!(
            "req -x509 -config req.cnf -nodes -newkey {key} -keyout {stem}.key -out {stem}.pem {by} {flags}"
        ));
    }

    /// Writes an authority with a key of P-256 into a directory.
    fn authority(&self, directory: &str, by: Option<&str>, flags: &str) {
        self.issue(&format!("{directory}/ca"), P256, by, &format!("{flags} {AUTHORITY}"));
    }

    /// Issues the certificate of `client/NAME` or `node/ID`, as `STEM.pem`.
    fn issue_to(&self, stem: &str, holder: &str, by: &str, serial: &str) {
        let admin = &self.0.json("cert show admin/client.pem")[0]["holder"];
        let uri = admin.as_str().unwrap().replace("client/admin", holder);
        let flags =
            format!("-subj /CN=holder -set_serial {serial} -addext subjectAltName=URI:{uri}");
        self.issue(stem, P256, Some(by), &flags);
    }

    /// The list of an authority with these certificates, as its own tools write it. `settings` are those of `openssl ca`.
    fn list(&self, by: &str, revoked: &[&str], settings: &str) -> String {
        self.0.write("index", "");
        self.0.write("number", "1000\n");
        let fixed =
            "[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=9";
        self.0.write("ca.cnf", &format!("{fixed}\n{settings}\n"));
        let ca = format!("ca -config ca.cnf -cert {by}/ca.pem -keyfile {by}/ca.key");
        revoked.iter().for_each(|stem| self.openssl(&format!("{ca} -revoke {stem}.pem")));
        self.openssl(&format!("{ca} -gencrl -out list.pem"));
        self.0.read("list.pem")
    }

    /// Whether a node that trusts an authority, and has the lists in its directory, refuses each of these as revoked.
    fn refuses<const N: usize>(&self, by: &str, stems: [&str; N]) -> [bool; N] {
        let load = |stem: &str, lists: Option<&str>| {
            let [ca, certificate, key] =
                [format!("{by}/ca.pem"), format!("{stem}.pem"), format!("{stem}.key")]
                    .map(|name| self.0.path(&name));
            let lists = lists.map(|name| self.0.path(name));
            TlsLoader::load(TlsFiles { ca, certificate, key }, lists).unwrap().identity().clone()
        };
        let node = load("node-1/node", Some(&format!("{by}/revoked.pem")));
        stems.map(|stem| {
            let refusal = node.refusal_of(&load(stem, None));
            refusal.inspect(|reason| assert!(reason.contains("is revoked"), "{reason}")).is_some()
        })
    }
}

#[test]
fn revocation_takes_effect_with_every_kind_of_name_key_and_serial_number() {
    let Some(pki) = Pki::new() else { return };
    pki.authority("root", None, "-subj /CN=root");
    let kinds = [
        (P256, None, "-subj /DC=com/DC=example/CN=ca", "77"),
        ("rsa:2048", None, "-multivalue-rdn -subj /O=example+OU=unit/CN=ca", "0x80"),
        ("ed25519", None, "-utf8 -subj /O=M\u{fc}ller/OU=\u{3a9}/CN=ca", "-5"),
        ("ec -pkeyopt ec_paramgen_curve:P-384", Some("root"), "-subj /OU=a/OU=b/CN=ca", "0"),
        (P256, None, "-subj /CN=ca -addext subjectKeyIdentifier=0102", "0xff00000000000000000000"),
    ];
    for (position, (key, by, flags, serial)) in kinds.into_iter().enumerate() {
        let ca = format!("own-{position}");
        pki.issue(&format!("{ca}/ca"), key, by, &format!("{flags} {AUTHORITY}"));
        for (stem, serial) in [("web", serial), ("next", "8"), ("kept", "9")] {
            pki.issue_to(stem, "client/web", &ca, serial);
        }
        for stem in ["web", "next"] {
            pki.0.succeed(&format!("cert revoke {stem}.pem --authority {ca}"));
        }
        assert_eq!(pki.refuses(&ca, ["web", "next", "kept"]), [true, true, false], "{flags}");
        let output = pki.try_openssl(&format!(
            "verify -partial_chain -crl_check -CAfile {ca}/ca.pem -CRLfile {ca}/revoked.pem web.pem"
        ));
        assert!(output.printed().contains("certificate revoked"), "{flags}: {output:?}");
    }
}

/// No handshake verifies these signatures: the CA file has every authority.
#[test]
fn authority_below_a_revoked_one_is_refused_whatever_has_signed_it() {
    let Some(pki) = Pki::new() else { return };
    let p521 = "ec -pkeyopt ec_paramgen_curve:P-521";
    for (key, digest) in [(P256, "-sha512"), ("rsa:2048", "-sha1"), (p521, "-sha256")] {
        pki.authority("own", None, "-subj /CN=ca");
        pki.issue("team/ca", key, Some("own"), &format!("-subj /CN=team {AUTHORITY}"));
        pki.issue("sub/ca", P256, Some("team"), &format!("-subj /CN=sub {digest} {AUTHORITY}"));
        pki.issue_to("web", "client/web", "sub", "7");
        pki.issue_to("kept", "client/web", "own", "8");
        let lists = [("own", &["team/ca"][..]), ("team", &[])];
        let lists = lists.map(|(by, revoked)| pki.list(by, revoked, "crlnumber=number"));
        // A list that a key of P-521 has signed cannot be verified, and is no reason to load none.
        pki.0.write("own/revoked.pem", &lists.concat());
        pki.0.join("own/ca.pem", &["own/ca.pem", "team/ca.pem", "sub/ca.pem"]);
        assert_eq!(pki.refuses("own", ["web", "kept"]), [true, false], "{key} {digest}");
    }
}

#[test]
fn authority_that_may_not_sign_lists_revokes_with_a_warning() {
    let Some(pki) = Pki::new() else { return };
    pki.authority("own", None, "-subj /CN=ca -addext keyUsage=keyCertSign");
    pki.issue_to("web", "client/web", "own", "7");
    let warnings = pki.0.run("cert revoke web.pem --authority own").stderr;
    assert!(warnings.contains("lacks the key usage cRLSign"), "{warnings}");
    assert_eq!(pki.refuses("own", ["web"]), [true]);
}

#[test]
fn revocation_keeps_the_entries_of_every_list_in_the_file() {
    let Some(pki) = Pki::new() else { return };
    pki.authority("own", None, "-subj /DC=com/DC=example/CN=ca");
    pki.authority("other", None, "-subj /CN=other");
    // The name as release 0.1.2 writes it into a list.
    std::fs::create_dir(pki.0.path("misnamed")).unwrap();
    pki.0.write("misnamed/ca.key", &pki.0.read("own/ca.key"));
    pki.openssl(
        "req -x509 -config req.cnf -key own/ca.key -subj /DC=example/CN=ca -out misnamed/ca.pem",
    );
    for (stem, by, serial) in [
        ("a", "own", "1"),
        ("b", "own", "2"),
        ("c", "own", "3"),
        ("d", "other", "4"),
        ("e", "other", "5"),
    ] {
        pki.issue_to(stem, "client/web", by, serial);
    }
    let numbered = "crlnumber=number";
    let lists = [
        ("own", "a", ""),
        ("misnamed", "b", numbered),
        ("other", "d", numbered),
        ("other", "e", numbered),
    ];
    let lists = lists.map(|(by, stem, settings)| pki.list(by, &[stem], settings));
    pki.0.write("own/revoked.pem", &lists.concat());
    pki.0.join("own/ca.pem", &["own/ca.pem", "other/ca.pem"]);
    pki.0.succeed("cert revoke c.pem --authority own");
    assert_eq!(pki.refuses("own", ["a", "b", "c", "d", "e"]), [true; 5]);
    assert_eq!(pki.0.json("cert show own/revoked.pem").as_array().unwrap().len(), 3);
}

#[test]
fn file_that_nodes_would_not_load_is_not_replaced() {
    let Some(pki) = Pki::new() else { return };
    for (directory, name) in [("own", "ca"), ("other", "other"), ("wrong", "other")] {
        pki.authority(directory, None, &format!("-subj /CN={name}"));
    }
    pki.issue_to("web", "client/web", "own", "7");
    pki.0.join("own/ca.pem", &["own/ca.pem", "other/ca.pem"]);
    for (by, settings, fault) in
        [("other", "", "is of version 1"), ("wrong", "crlnumber=number", "is not signed by")]
    {
        let list = pki.list(by, &[], settings);
        pki.0.write("own/revoked.pem", &list);
        pki.0.fail("cert revoke web.pem --authority own", fault);
        assert_eq!(pki.0.read("own/revoked.pem"), list);
    }
    pki.0.write("own/revoked.pem", &pki.list("other", &[], "crlnumber=number"));
    pki.0.join("own/ca.pem", &["own/ca.pem", "wrong/ca.pem"]);
    pki.0.fail("cert revoke web.pem --authority own", "has two authorities with the name");
}

#[test]
fn running_node_keeps_its_lists_instead_of_a_wrong_one_and_refuses_a_revoked_authority_in_its_file()
{
    let Some(mut pki) = Pki::new() else { return };
    for directory in ["own", "wrong"] {
        pki.authority(directory, None, "-subj /CN=ca");
    }
    pki.authority("team", Some("own"), "-subj /CN=team");
    pki.issue_to("web", "client/web", "team", "7");
    pki.issue_to("kept", "client/kept", "own", "8");
    pki.0.join("node-1/ca.pem", &["authority/ca.pem", "own/ca.pem", "team/ca.pem"]);
    let flags = "--etcd-tls-certificate node-1/node.pem --etcd-tls-key node-1/node.key --etcd-tls-ca node-1/ca.pem";
    let check = format!("check --config node-1/node.toml {flags}");
    let shared = "(tls_crl) also apply at the port for clients of etcd";
    assert!(pki.0.run(&check).stderr.contains(shared));
    pki.openssl("crl -in node-1/revoked.pem -outform DER -out list.der");
    assert!(pki.0.run(&format!("{check} --tls-crl list.der")).stderr.contains(shared));
    let with_list = format!("{flags} --etcd-tls-crl node-1/revoked.pem");
    pki.0.serve(1, &format!("--bootstrap {with_list}"));
    let put = |stem| format!("put a 1 --cert {stem}.pem --key {stem}.key");
    pki.0.succeed(&format!("{} --timeout 20", put("web")));

    pki.0.write("node-1/revoked.pem", &pki.list("wrong", &[], "crlnumber=number"));
    let log = || pki.0.read("node-1.log");
    let until_both_log = |text| until_true(|| log().matches(text).count() >= 2, log);
    until_both_log("is not signed by the trusted authority");
    assert!(pki.0.metrics_for("web").contains("raft_tls_"));
    pki.0.succeed(&put("web"));
    for files in ["--config node-1/node.toml", "node-1 admin"] {
        let check = format!("check {files} {with_list} --tls-crl authority/revoked.pem");
        pki.0.fail(&check, "is not signed by the trusted authority");
    }

    pki.0.succeed("cert revoke team/ca.pem --authority own");
    pki.0.write("node-1/revoked.pem", &pki.0.read("own/revoked.pem"));
    until_both_log("loaded the renewed certificates");
    pki.0.fail(&put("web"), "is revoked");
    assert_eq!(pki.0.metrics_for("web"), "");
    assert!(pki.0.metrics_for("kept").contains("raft_tls_"));
    assert!(log().contains("in the CA file is revoked"), "{}", log());
    assert!(pki.0.run(&check).stderr.contains("in the CA file is revoked"));
}

/// Release 0.1.3 has accepted it, so an upgrade would lock the node out.
#[test]
fn check_names_a_certificate_that_the_rules_of_etcd_refuse() {
    let Some(pki) = Pki::new() else { return };
    let settings = pki.0.read("node-1/node.toml").replace("tls_crl = \"revoked.pem\"", "");
    pki.0.write("node-1/node.toml", &format!("peer_identity = \"address\"\n{settings}"));
    let checked = |extension: &str| {
        pki.authority("node-1", None, &format!("-subj /CN=ca {extension}"));
        let flags = "-subj /CN=node -addext subjectAltName=IP:127.0.0.1";
        pki.issue("node-1/node", P256, Some("node-1"), flags);
        pki.0.run("check node-1/node.toml")
    };
    checked("").success();
    checked("-addext 1.2.3.4=critical,ASN1:NULL")
        .expect_error(78, &["CN=node", "unsupported critical extension 1.2.3.4"]);
}
