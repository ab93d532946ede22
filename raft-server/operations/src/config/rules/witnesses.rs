//! The rules for the list of witnesses, and the defaults of a witness.

use super::findings::{Findings, Problem};
use crate::config::defaults::RECORDING_BYTES_MIN;
use crate::config::log_store::LogStoreKind;
use crate::config::memory::MemoryBudget;
use crate::config::quantity::Size;
use crate::config::settings::Settings;

/// Returns the witnesses, ascending. If this node is one of them, its defaults become the smallest.
pub(super) fn witnesses(settings: &mut Settings, findings: &mut Findings) -> Vec<u64> {
    let mut ids = settings.witnesses.clone().unwrap_or_default();
    ids.sort_unstable();
    ids.dedup();
    let members = settings.members.as_ref().map_or(&[][..], |it| &it.0);
    // Under etcd's flags no member has a native port.
    let has_ports = members.iter().any(|it| !it.client.is_empty());
    let is_unknown =
        |id: &u64| members.iter().all(|it| it.id != *id || has_ports && it.client.is_empty());
    findings.problems.extend(ids.iter().copied().filter(is_unknown).map(Problem::UnknownWitness));
    findings.problems.extend((2 * ids.len() > members.len()).then_some(Problem::WitnessMajority));
    if settings.node_id.is_some_and(|own| ids.contains(&own)) {
        settings.log_store = Some(LogStoreKind::Files);
        settings.memory_bytes.get_or_insert(Size(MemoryBudget::BYTES_MIN));
        settings.recording_bytes.get_or_insert(Size(RECORDING_BYTES_MIN));
        settings.runtime_threads.get_or_insert(1);
    }
    ids
}
