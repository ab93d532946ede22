//! The operator does what nodes advise, as a script would.

use raft_core::{Incarnation, MembershipChange, RoleKind};
use raft_server_node::{Exclusion, NodeHandle, Retirement};

use super::directory::Replica;
use super::operator::Operator;
use super::site::Member;
use crate::node_swarm::process::Process;

impl Operator {
    pub(super) async fn follow_advice(&self) {
        let site = &self.site;
        for member in site.members() {
            let retirement = site.state().replica(member).retirement.take();
            if let Some(retirement) = retirement {
                self.resume(member, retirement).await;
            }
            self.delete_if_removed(member).await;
            let exclusion = site.handle(member).and_then(|handle| handle.exclusion());
            if let Some(Exclusion::DataLost { incarnation, .. }) = exclusion {
                self.replace(member, incarnation).await;
            }
        }
        site.check_copies();
    }

    /// A member has stopped for good: it goes on with the history that has yielded, or joins the other one without its data.
    async fn resume(&self, member: Member, retirement: Retirement) {
        let (site, Member { node, group }) = (&self.site, member);
        if let Retirement::Yielded(yielded) = retirement
            && site.shared.one_in(3)
        {
            let history = yielded.history;
            site.step(
                "confirmations after a yield",
                format_args!("confirms history {history} of {member}"),
            );
            site.on_confirmed(history);
            site.state().place(node).configuration.confirmed.insert(group, history);
            site.machines.crash(node);
            return site.start(node).await;
        }
        let kind = match retirement {
            Retirement::Yielded(_) => "returns after a yield",
            Retirement::LeftBehind(_) => "returns after a recovery",
        };
        site.step(kind, format_args!("keeps the data of {member} aside, and starts it empty"));
        let kept = site.state().place(node).directory.copy();
        site.state().aside.push(kept);
        if let Some(Process::Host(host)) = site.machines.process(node) {
            if host.destroy(group).await.is_ok() {
                *site.state().replica(member) = Replica::default();
                site.join(member).await;
            }
        } else {
            drop(site.empty(node));
            site.start(node).await;
        }
    }

    /// A host acts on its event, however old that is. A script deletes the directory of a node that reports the proof now.
    async fn delete_if_removed(&self, member: Member) {
        let (site, Some(process)) = (&self.site, self.site.machines.process(member.node)) else {
            return;
        };
        let proof = match &process {
            Process::Node(handle) => handle.history_now().removal,
            Process::Host(_) | Process::Shards(..) => site.state().replica(member).proof.take(),
        };
        let Some(proof) = proof else { return };
        let writes = site.stored(member);
        if let Process::Host(host) = &process
            && host.destroy_removed(member.group, proof).await.is_err()
        {
            return site.step("outdated proofs", format_args!("may not destroy {member}"));
        }
        site.step(
            "deletions",
            format_args!("deletes {member}, which version {} lacks", proof.version),
        );
        site.on_deletion(member, writes);
        if let Process::Node(_) = process {
            drop(site.empty(member.node));
        }
    }

    /// Admits a member that has lost its data. Without a leader that can, the advice is a recovery.
    async fn replace(&self, member: Member, incarnation: Incarnation) {
        let (site, node) = (&self.site, member.node);
        let waits = |(other, handle): &(Member, NodeHandle)| {
            let pinned = handle.membership().borrow().membership.incarnation(node);
            other.group == member.group && pinned.is_some_and(|pinned| pinned < incarnation)
        };
        let (leaders, others): (Vec<_>, Vec<_>) = (site.running().into_iter().filter(waits))
            .partition(|(_, handle)| handle.leadership().role == RoleKind::Leader);
        if let Some((at, leader)) = self.any(leaders) {
            site.step("replacements", format_args!("replaces {member} at node {}", at.node));
            self.change(&leader, MembershipChange::Replace { node, incarnation }).await;
            self.promote(&leader, member).await;
        } else if let Some((survivor, _)) = self.any(others).filter(|_| site.shared.one_in(3)) {
            self.recover(survivor).await;
        }
    }
}
