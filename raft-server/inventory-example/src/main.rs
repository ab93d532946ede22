//! The inventory as a service. Time, waits, JSON, roles and the operations come from the library.

mod verbs;

use inventory_example::v1::{self, Answer, Query};
use inventory_example::v2::{Command, Inventory};
use raft_server::service::{self, Action, Service};
use raft_server::typed::Upgrade;

#[derive(serde::Deserialize)]
struct Settings {
    ttl_ms_max: u64,
}

const DEFAULTS: &str = "# The longest reservation that a client may ask for.\nttl_ms_max = 3600000";

fn main() -> std::process::ExitCode {
    let service = Service::new(|_| Ok(Upgrade::<_, Inventory>::new(v1::Inventory::default())))
        .version(env!("CARGO_PKG_VERSION"))
        .upgrade_on_command()
        .metrics(&Query::Totals, |page, answer| {
            let Answer::Totals(totals) = answer else { return Ok(()) };
            page.gauge("inventory_units_held", "Units that are reserved", totals.held)
        })
        .settings(DEFAULTS, |service, Settings { ttl_ms_max }| {
            service.authorize(move |_, action| match action {
                Action::Command(
                    Command::Reserve { ttl_ms, .. } | Command::Extend { ttl_ms, .. },
                ) if *ttl_ms > ttl_ms_max => {
                    Err(format!("a reservation lasts at most {ttl_ms_max} ms").into())
                }
                Action::Command(_) | Action::Query(_) | Action::Administer(_) => Ok(()),
            })
        });
    service::run("inventory", service, verbs::send)
}
