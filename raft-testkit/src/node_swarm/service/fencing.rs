//! Checks that the commands of a leader's task take effect only in a term that its node leads.

use std::collections::HashMap;

use super::finding::{Broken, Finding};
use super::history::spend;
use super::ledger::{Ledger, Proposer};
use super::subject::Subject;

/// Equal commands cannot be told apart. So each proposal permits one entry: that of a leader's task in its term, and any
/// other one in every term.
pub(super) fn check(subject: &Subject, ledger: &Ledger) -> Result<(), Finding> {
    let types = &subject.types;
    let of_calls = ledger
        .calls
        .iter()
        .filter(|call| subject.propose.is_none() || !call.is_planned)
        .filter_map(|call| Some((call.command()?, None)));
    let proposed = ledger.proposals.iter().filter_map(|it| match it.by {
        Proposer::LeaderTask(_, term) => term.map(|_| (&it.command, term)),
        Proposer::Client(_) | Proposer::Task(_) => Some((&it.command, None)),
    });
    let mut permitted = HashMap::<_, usize>::new();
    of_calls.chain(proposed).for_each(|key| *permitted.entry(key).or_default() += 1);
    for entry in ledger.log.values() {
        let (Some(command), term) = (&entry.command, entry.id.term) else { continue };
        if spend(&mut permitted, (command, Some(term))) || spend(&mut permitted, (command, None)) {
            continue;
        }
        let earlier =
            ledger.proposals.iter().rev().filter(|it| it.command == command && it.at < entry.at);
        for proposal in earlier {
            if let Proposer::LeaderTask(node, led) = proposal.by
                && led != Some(term)
            {
                let when = led.map_or_else(
                    || "while it did not lead".to_owned(),
                    |led| format!("as the leader of term {led}"),
                );
                let observed = format!(
                    "node {node} proposed {} {when},\nand it took effect in term {term}",
                    entry.show(types)
                );
                return Err(Finding::new(Broken::Fencing, observed, entry.at).because(
                    "the work is not fenced. `propose` forwards a command to the next leader: use `propose_in_term(leading.term(), ..)`.",
                ));
            }
        }
    }
    Ok(())
}
