//! Any bytes as a configuration file.

use std::path::Path;

use super::{file, rules};

/// A file is refused with a reason, or gives a configuration that is checked as a whole.
pub fn config(bytes: &[u8]) {
    match file::parse(Path::new("node.toml"), &String::from_utf8_lossy(bytes)) {
        Ok(settings) => match rules::check(settings) {
            Ok((config, _)) => assert!(!config.members.is_empty()),
            Err(problems) => {
                assert!(problems.iter().all(|problem| !problem.to_string().is_empty()))
            }
        },
        Err(refused) => assert!(!refused.to_string().is_empty()),
    }
}

/// A configuration with values of every kind.
const SAMPLE: &str = "\
cluster_id = '0123456789abcdef0123456789abcdef'
node_id = 1
data_dir = 'data'
bootstrap = true
tls_ca = 'ca.pem'
tls_certificate = 'node.pem'
tls_key = 'node.key'
election_timeout = '300ms'
heartbeat_interval = '60ms'
limit_append_bytes = 65536
limit_command_bytes = '64KiB'
log_level = 'info,raft_core=debug'
listen_http = 'off'
log_store = 'files'

[[roles]]
clients = ['web', 'node/2']
read = ['']
write = ['app/']
administer = false

[[members]]
id = 1
peer = '127.0.0.1:7001'
client = '127.0.0.1:7101'

[[members]]
id = 2
peer = '[::1]:7002'
client = 'node-2:7102'
";

/// Valid files.
#[must_use]
pub fn samples() -> Vec<Vec<u8>> {
    vec![SAMPLE.as_bytes().to_vec()]
}

#[cfg(test)]
mod tests {
    use raft_testkit::altered;

    use super::*;

    #[test]
    fn altered_files_are_refused_with_a_reason() {
        let allocated = |run: &mut dyn FnMut()| allocation_counter::measure(run).bytes_max;
        altered::check(&[("config", config, samples)], 5_000, allocated);
    }

    #[test]
    fn sample_is_valid() {
        let settings = file::parse(Path::new("node.toml"), SAMPLE).unwrap();
        rules::check(settings).unwrap();
    }
}
