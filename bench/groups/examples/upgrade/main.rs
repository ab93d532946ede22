//! Upgrades hosts of many groups, and then hosts of shards, one by one while they write, and checks every acknowledged write.
//!
//! `scripts/upgrade_groups.sh` also builds this program with the crates of the last release. So it uses only their API.
#![expect(
    clippy::print_stdout,
    reason = "the trial reads the output of its hosts, and prints its steps"
)]

mod host;
mod shards;
mod trial;

fn main() -> anyhow::Result<()> {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [released] => {
            trial::of_groups(released.as_ref()).and_then(|()| trial::of_shards(released.as_ref()))
        }
        [directory, ip, node, mode] if mode.ends_with("shards") => {
            shards::run(directory.as_ref(), ip.parse()?, node.parse()?, mode)
        }
        [directory, ip, node, mode] => {
            host::run(directory.as_ref(), ip.parse()?, node.parse()?, mode)
        }
        _ => anyhow::bail!("pass the path of this program as it is built with the last release"),
    }
}
