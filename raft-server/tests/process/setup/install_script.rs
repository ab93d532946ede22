//! What `install.sh` refuses before it changes anything.

use raft_transport_quic::tls::issuer::Template;

use super::directory::Directory;
use crate::process::program::{BINARY, command_of, finish};

/// The steps of the script that change the machine.
const CHANGES: &str = "\nadd_user\ncopy_files\nadd_unit\nstart\n";

/// A node whose files are installed in `etc/node/`, and whose data is in `data/`.
fn installed(flags: &str) -> Directory {
    let directory = Directory::init(flags);
    let data = format!("data_dir = {:?}", directory.path("data").to_str().unwrap());
    let configuration = directory.read("node-1/node.toml").replace("data_dir = \"data\"", &data);
    directory.write("node-1/node.toml", &configuration);
    std::fs::create_dir_all(directory.path("etc/node")).unwrap();
    for file in ["node.toml", "ca.pem", "node.pem", "revoked.pem"] {
        directory.write(&format!("etc/node/{file}"), &directory.read(&format!("node-1/{file}")));
    }
    directory
}

/// Runs the checks of the script, and nothing after them. Returns its messages if it refuses.
fn refusal(directory: &Directory, flags: &str) -> Option<String> {
    let script = directory.read("node-1/install.sh");
    let checks = script
        .strip_suffix(CHANGES)
        .unwrap()
        .replace("/etc/raft-server", directory.path("etc/node").to_str().unwrap())
        .replace("/usr/bin/raft-server", BINARY)
        .replace("$(id -u)", "0")
        .replace("/run/systemd/system", ".")
        .replace("/home/* | /root/* | /tmp/* | /var/tmp/*", "/hidden");
    directory.write("node-1/checks.sh", &checks);
    let mut command = command_of("sh", &[]);
    let output =
        finish(command.arg(directory.path("node-1/checks.sh")).args(flags.split_whitespace()));
    (output.code != Some(0)).then_some(output.stderr)
}

#[test]
fn replacing_undoes_no_revocation_renewal_or_change_of_authorities() {
    let directory = installed("--nodes 127.0.0.1");
    let empty = directory.read("node-1/revoked.pem");
    directory.succeed("cert revoke --client admin");
    directory.write("etc/node/node.toml", &(directory.read("node-1/node.toml") + "\n"));
    let text = refusal(&directory, "").unwrap();
    assert!(text.contains("to replace node.toml revoked.pem"), "{text}");
    assert_eq!(refusal(&directory, "--replace"), None);

    directory.write("etc/node/revoked.pem", &directory.read("authority/revoked.pem"));
    directory.write("node-1/revoked.pem", &empty);
    let later = Template::new("later").years(4000, 4096).self_signed().unwrap().pem();
    directory.write("etc/node/node.pem", &later);
    directory.write("etc/node/ca.pem", &(directory.read("node-1/ca.pem") + &later));
    let text = refusal(&directory, "--replace").unwrap();
    assert!(text.contains("renewal: ca.pem node.pem revoked.pem."), "{text}");
}

#[test]
fn bootstrap_is_refused_after_a_start_without_it() {
    let mut directory = installed("--nodes 127.0.0.1");
    assert_eq!(refusal(&directory, "--bootstrap"), None);
    directory.serve(1, "");
    directory.until_logged(1, "has no membership");
    let text = refusal(&directory, "--bootstrap").unwrap();
    assert!(text.contains("has started without --bootstrap"), "{text}");
    assert_eq!(refusal(&directory, ""), None);
}

/// The address is reserved for documentation. Nothing is sent to it.
#[test]
fn node_of_another_machine_is_refused_although_it_could_bind_its_ports() {
    let directory = installed("--nodes 192.0.2.77 --listen 127.0.0.1");
    let text = refusal(&directory, "").unwrap();
    assert!(text.contains("is no address of this machine"), "{text}");
    assert_eq!(refusal(&directory, "--behind-nat"), None);
    assert_eq!(refusal(&installed("--nodes localhost --listen 127.0.0.1"), ""), None);
}
