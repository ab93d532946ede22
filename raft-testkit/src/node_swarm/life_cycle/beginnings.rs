//! The steps with which the operator begins a history: on purpose and once, or by a configuration that every start follows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_core::{GroupId, NodeId};
use raft_server_node::{BoxError, CapturedState, Survivor};
use raft_storage::SnapshotStores;
use tokio::time::sleep;

use super::backup::Backup;
use super::directory::Replica;
use super::list::List;
use super::operator::{Operator, RESPONSE_TIME_MAX, list};
use super::site::{Configuration, Creation, Member};
use crate::node_swarm::process::Process;
use crate::simulation::Snapshots;

impl Operator {
    /// Begins with one, two or three nodes. Most clusters grow to three.
    pub(super) async fn begin(&self) {
        let (site, founders) = (&self.site, self.any_founders());
        site.step("runs", format_args!("begins with {} in {:?}", list(&founders), site.setup));
        if site.shared.one_in(4) {
            site.step("creations", format_args!("creates the cluster explicitly"));
            let empty = site.groups().map(|group| (group, None)).collect();
            self.create(&founders, &founders, &empty).await;
        } else {
            self.install(&founders, &Configuration::of(&founders)).await;
        }
        if !site.shared.one_in(4) {
            self.calm().await;
            for _ in founders.len()..3 {
                self.grow().await;
            }
        }
    }

    /// Empties some machines, which begin a cluster with a new token.
    pub(super) async fn install_anew(&self) {
        let (site, founders) = (&self.site, self.any_founders());
        site.step("new tokens", format_args!("installs {} with a new token", list(&founders)));
        site.state().histories.last_token += 1;
        let token = site.state().histories.last_token;
        self.install(&founders, &Configuration { token, ..Configuration::of(&founders) }).await;
    }

    pub(super) async fn back_up(&mut self) {
        let (site, mut backups) = (&self.site, BTreeMap::new());
        for group in site.groups() {
            let Some((member, leader)) = self.any_leader(group) else { return };
            let Ok(state) = leader.backup(RESPONSE_TIME_MAX).await else { return };
            let backup = Backup::of(state);
            site.step(
                "backups",
                format_args!("backs up {} writes at {member}", backup.writes.len()),
            );
            backups.insert(group, backup);
        }
        self.backups.push(backups);
    }

    /// Restores a backup, once or twice. Each attempt may miss founders, or start them without the backup.
    pub(super) async fn restore(&mut self) {
        if self.backups.is_empty() {
            self.back_up().await;
        }
        let (site, founders) = (&self.site, self.any_founders());
        let Some(first_states) = self.any(&self.backups).cloned() else { return };
        first_states.values().for_each(|it| site.state().ledger.on_first_state(&it.writes));
        let lengths: Vec<_> = first_states.values().map(|backup| backup.writes.len()).collect();
        // The other group of a host goes on.
        let of_one = self.any(first_states.clone()).map(|(group, it)| (group, Some(it)));
        let explicit = of_one.filter(|_| site.shared.one_in(2)).map(|it| BTreeMap::from([it]));
        let how = explicit
            .iter()
            .flat_map(BTreeMap::keys)
            .map(|it| format!("explicitly in group {it}"))
            .next();
        let how = how.unwrap_or_else(|| "at every start".to_owned());
        let configuration = Configuration { first_states, ..Configuration::of(&founders) };
        for kind in ["restores", "second restores"] {
            let (nodes, absent): (BTreeSet<_>, BTreeSet<_>) =
                founders.iter().partition(|_| !site.shared.one_in(4));
            let (at, without) = (list(&nodes), list(&absent));
            site.step(
                kind,
                format_args!("restores {lengths:?} writes {how} at {at}, without {without}"),
            );
            match &explicit {
                Some(backups) => self.create(&nodes, &founders, backups).await,
                None => self.install(&nodes, &configuration).await,
            }
            if !absent.is_empty() && site.shared.one_in(3) {
                site.step("founders without the backup", format_args!("starts {without} empty"));
                self.install(&absent, &Configuration::of(&founders)).await;
            }
            if site.shared.one_in(2) {
                return;
            }
            sleep(site.shared.millis(0..3_000)).await;
        }
    }

    /// Makes a cluster of one member from all that its log has, whether or not the others run. Its earlier data is deleted.
    pub(super) async fn recover(&self, member: Member) {
        let site = &self.site;
        let Some((history, _)) = site.state().replica(member).history else { return };
        site.state().histories.recovered.insert(history);
        site.step("recoveries", format_args!("recovers {member}"));
        let backup = match self.salvage(member).await {
            Ok(_) if site.is_witness(member) => {
                return site.violate("nobody is restored from a witness", &member.to_string());
            }
            Ok(state) => Backup::of(state),
            // A member without a write has nothing to salvage.
            Err(_) if site.has_only_first_state(member) => {
                site.machines.crash(member.node);
                return site.start(member.node).await;
            }
            Err(error) => {
                return site.violate("survivors are salvaged", &format!("{member}: {error}"));
            }
        };
        site.state().ledger.on_first_state(&backup.writes);
        site.machines.crash(member.node);
        *site.state().replica(member) = Replica::default();
        if !site.setup.has_hosts {
            drop(site.empty(member.node));
        }
        let (step, founders) = (site.last_step(), [member.node].into());
        let creation = Creation { step, founders, backup: Some(backup) };
        site.state().place(member.node).creations.insert(member.group, creation);
        site.start(member.node).await;
    }

    /// Sets machines up with this configuration and empty directories.
    pub(super) async fn install(&self, nodes: &BTreeSet<NodeId>, configuration: &Configuration) {
        for &node in nodes {
            self.lose_directory(node);
            self.site.state().place(node).configuration = configuration.clone();
        }
        self.start(nodes).await;
    }

    /// Takes the explicit step at some founders, for these groups. Their configurations stay as they are.
    async fn create(
        &self,
        nodes: &BTreeSet<NodeId>,
        founders: &BTreeSet<NodeId>,
        backups: &BTreeMap<GroupId, Option<Backup>>,
    ) {
        let (site, step) = (&self.site, self.site.last_step());
        for &node in nodes {
            site.machines.crash(node);
            if !site.setup.has_hosts || site.state().place(node).directory.step == 0 {
                self.lose_directory(node);
            }
            for (&group, backup) in backups {
                site.on_accident(Member { node, group });
                let creation =
                    Creation { step, founders: founders.clone(), backup: backup.clone() };
                site.state().place(node).creations.insert(group, creation);
            }
        }
        self.start(nodes).await;
    }

    async fn salvage(&self, Member { node, group }: Member) -> Result<CapturedState, BoxError> {
        let site = &self.site;
        if site.setup.has_hosts {
            site.start(node).await;
        }
        if let Some(Process::Host(host)) = site.machines.process(node) {
            return Ok(host.salvage(group, |_| Ok(List::default()), List::default()).await?);
        }
        site.machines.crash(node);
        let directory = site.state().place(node).directory.copy();
        let store = directory.disk.snapshots.of_group(group, directory.disk.incarnation)?;
        let store = Arc::into_inner(Snapshots::new(site.machines.get(node), store));
        let survivor = Survivor::new(directory.disk.log.restarted())?
            .snapshots(store.ok_or("the store is in use")?);
        Ok(survivor.salvage(List::default(), List::default())?)
    }

    fn any_founders(&self) -> BTreeSet<NodeId> {
        (1..=1 + self.site.shared.below(3)).map(NodeId).collect()
    }
}

impl Configuration {
    /// That of a founder of an empty cluster.
    fn of(founders: &BTreeSet<NodeId>) -> Self {
        Self { founders: founders.clone(), ..Self::default() }
    }
}
