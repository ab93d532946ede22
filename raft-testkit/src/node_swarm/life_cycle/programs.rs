//! The programs on the machines: that of a single node, and that of a host of groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft_core::ports::PeerAddress;
use raft_core::{Config, GroupId, Identity, Membership, NodeId, Settings};
use raft_server_groups::{GroupError, GroupHost, HostEvent, HostEvents, Start};
use raft_server_node::{BoxError, NewCluster, Node, SnapshotOptions, StartError, StopReason};

use super::backup::Backup;
use super::directory::Beginning;
use super::histories::Listener;
use super::list::List;
use super::site::{Configuration, Creation, Member, Site};
use crate::node_swarm::process::{Ports, Process};

const ELECTION_TIMEOUT: Duration = Duration::from_millis(400);
const RESERVE_BYTES: u64 = 1 << 30;
const STARTS: &str = "nodes start again";

/// What a process starts from.
struct Launch {
    configuration: Configuration,
    creations: BTreeMap<GroupId, Creation>,
    ports: Ports,
}

/// What a program does with a member that has no data.
enum Way {
    Create(NewCluster),
    Bootstrap(Membership, Option<Backup>),
    Join,
}

impl Site {
    /// Starts the program on a machine, unless it runs.
    pub(super) async fn start(self: &Arc<Self>, node: NodeId) {
        self.machines.start(node, self.launch(node)).await;
    }

    async fn launch(self: &Arc<Self>, node: NodeId) {
        let started = async {
            let ports = self.machines.ports(node, false)?;
            let configuration = self.state().place(node).configuration.clone();
            let creations = std::mem::take(&mut self.state().place(node).creations);
            let launch = Launch { configuration, creations, ports };
            if self.setup.has_hosts {
                self.start_host(launch).await
            } else {
                self.start_node(launch).await
            }
        };
        if let Err(error) = started.await {
            self.violate(STARTS, &format!("node {node} does not: {error:?}"));
            self.machines.crash(node);
        }
    }

    /// Creates a member that waits to be added, if its host runs and lacks it.
    pub(super) async fn join(self: &Arc<Self>, member: Member) {
        if let Some(Process::Host(host)) = self.machines.process(member.node)
            && !host.groups().contains(&member.group)
            && let Err(error) = self.create(&host, member, Start::join()).await
        {
            self.violate(STARTS, &format!("{member} does not: {error:?}"));
        }
    }

    async fn create(
        self: &Arc<Self>,
        host: &GroupHost,
        member: Member,
        start: Start,
    ) -> Result<(), BoxError> {
        if self.is_witness(member) {
            host.create_witness(member.group, start).await?;
        } else {
            host.create(member.group, start, List::new(self, member)).await?;
        }
        Ok(())
    }

    async fn start_node(self: &Arc<Self>, launch: Launch) -> Result<(), BoxError> {
        let Launch { configuration, mut creations, ports } = launch;
        let identity @ Identity { node, group, .. } = ports.identity;
        let (member, machine) = (Member { node, group }, self.machines.get(node));
        let builder = Node::builder()
            .config(Config::new(identity, self.shared.below(u64::MAX), self.settings())?)
            .token(&configuration.token.to_string())
            .peers(self.peers(&configuration.founders))
            .simulated(machine.with(Listener(Arc::downgrade(self), member)));
        let mut builder = ports.of_node(builder, |it| self.measuring(member, it), |_| ())?;
        builder = if self.is_witness(member) {
            builder.witness()
        } else {
            builder.state_machine(List::new(self, member))
        };
        if let Some(time) = self.setup.established_after {
            builder = builder.established_after(time);
        }
        if let Some(&history) = configuration.confirmed.get(&group) {
            builder = builder.confirm_history(history);
        }
        let builder = match self.way(member, &configuration, creations.remove(&group)) {
            Way::Create(cluster) => builder.create_cluster(cluster),
            Way::Bootstrap(founders, Some(it)) => {
                builder.bootstrap_from(founders, |_| Ok(it.open().source))
            }
            Way::Bootstrap(founders, None) => builder.bootstrap(founders),
            Way::Join => builder,
        };
        let (handle, site) = match builder.start().await {
            Ok(handle) => (handle, Arc::clone(self)),
            Err(error) => {
                self.on_refused_start(member, error)?;
                self.machines.crash(node);
                return Ok(());
            }
        };
        self.watch(member, &handle);
        self.machines.place(node).process = Some(Process::Node(handle.clone()));
        machine.spawn(Box::pin(async move {
            site.on_stopped(member, &handle.stopped().await);
            site.machines.crash(node);
        }));
        Ok(())
    }

    async fn start_host(self: &Arc<Self>, launch: Launch) -> Result<(), BoxError> {
        let Launch { configuration, mut creations, ports } = launch;
        let (node, machine) = (ports.identity.node, self.machines.get(ports.identity.node));
        let (simulated, site) = (Arc::clone(machine), Arc::downgrade(self));
        let listener = move |group: Option<GroupId>| {
            simulated
                .with(Listener(site.clone(), Member { node, group: group.unwrap_or_default() }))
        };
        let mut builder = ports
            .of_host()
            .token(&configuration.token.to_string())
            .simulated(self.shared.below(u64::MAX), listener)
            .settings(self.settings());
        if let Some(time) = self.setup.established_after {
            builder = builder.established_after(time);
        }
        let host = match self.setup.sleep_after {
            Some(time) => builder.sleep_after(time).start().await?,
            None => builder.start().await?,
        };
        machine.spawn(Box::pin(Arc::clone(self).follow_events(node, host.events())));
        self.machines.place(node).process = Some(Process::Host(host.clone()));
        for group in host.groups().into_iter().filter(|group| creations.contains_key(group)) {
            host.destroy(group).await?;
        }
        configuration.confirmed.iter().for_each(|(&group, &it)| host.confirm_history(group, it));
        let site = Arc::clone(self);
        let open = move |it: Identity| Ok(List::new(&site, Member { node, group: it.group }));
        for (group, error) in host.recover(open).await.failed {
            let GroupError::Start(error) = error else { return Err(error.into()) };
            self.on_refused_start(Member { node, group }, error)?;
        }
        for group in self.groups().filter(|group| !host.groups().contains(group)) {
            let (member, creation) = (Member { node, group }, creations.remove(&group));
            if creation.is_none() && host.is_destroyed(group) {
                continue;
            }
            let start = match self.way(member, &configuration, creation) {
                Way::Create(cluster) => Start::create(cluster),
                Way::Bootstrap(founders, Some(it)) => {
                    Start::from_state(founders, |_| Ok(it.open().source))
                }
                Way::Bootstrap(founders, None) => Start::empty(founders),
                Way::Join => Start::join(),
            };
            self.create(&host, member, start).await?;
        }
        Ok(())
    }

    async fn follow_events(self: Arc<Self>, node: NodeId, mut events: HostEvents) {
        while let Some(event) = events.next().await {
            if let HostEvent::GroupStarted(group) = event {
                let member = Member { node, group };
                self.handle(member).iter().for_each(|handle| self.watch(member, handle));
            } else if let HostEvent::GroupStopped(group, reason) = event {
                self.on_stopped(Member { node, group }, &reason);
            } else if let HostEvent::GroupRemoved(group, proof) = event {
                self.state().replica(Member { node, group }).proof = Some(proof);
            }
        }
    }

    /// Notes how a member begins, if this is its first start.
    fn way(
        &self,
        member: Member,
        configuration: &Configuration,
        creation: Option<Creation>,
    ) -> Way {
        let (state, is_explicit) = (&mut *self.state(), creation.is_some());
        let Creation { step, founders, backup } = creation.unwrap_or_else(|| Creation {
            step: state.place(member.node).directory.step,
            founders: configuration.founders.clone(),
            backup: configuration.first_states.get(&member.group).cloned(),
        });
        if founders.is_empty() {
            return Way::Join;
        }
        let witnesses =
            founders.iter().copied().filter(|&node| self.is_witness(Member { node, ..member }));
        let voters =
            witnesses.fold(Membership::of_voters(founders.clone()), Membership::with_witness);
        let replica = state.replica(member);
        if replica.incarnation.is_none() {
            let (first_state, token) =
                (backup.as_ref().map(|it| it.writes.len()), configuration.token);
            replica.beginning = Some(Beginning { step, founders, first_state, token, is_explicit });
        }
        match backup {
            _ if !is_explicit => Way::Bootstrap(voters, backup),
            Some(backup) => Way::Create(NewCluster::from_backup(voters, backup.open())),
            None => Way::Create(NewCluster::empty(voters)),
        }
    }

    /// Only a member that has stopped for good may refuse to start.
    fn on_refused_start(&self, member: Member, error: StartError) -> Result<(), StartError> {
        let retirement = error.retirement().ok_or(error)?;
        self.note(format_args!("({member} does not start: it has yielded, or was left behind)"));
        self.state().replica(member).retirement = Some(retirement);
        Ok(())
    }

    fn on_stopped(&self, member: Member, reason: &StopReason) {
        if let Some(retirement) = reason.retirement() {
            self.state().replica(member).retirement = Some(retirement);
        }
        if let StopReason::Yielded(yielded) = reason {
            self.note(format_args!("({member} yields to node {})", yielded.peer));
            self.on_yielded(member, *yielded);
        } else if let StopReason::LeftBehind(left) = reason {
            self.note(format_args!("({member} is left behind by node {})", left.peer));
            self.on_left_behind(member, *left);
        } else if matches!(
            reason,
            StopReason::Panicked { .. } | StopReason::StateMachinePanicked { .. }
        ) {
            self.shared.violate("nothing panics", &format!("{member}: {reason}"));
        } else if !matches!(reason, StopReason::Shutdown) {
            self.violate("only faults stop nodes", &format!("{member}: {reason:?}"));
        }
    }

    fn measuring(&self, member: Member, options: SnapshotOptions) -> SnapshotOptions {
        let is_low = self.is_low_on_space(member);
        if is_low { options.disk(RESERVE_BYTES, || Ok(RESERVE_BYTES / 2)) } else { options }
    }

    fn peers(&self, founders: &BTreeSet<NodeId>) -> Vec<PeerAddress> {
        let lists_all = self.setup.lists_all || founders.is_empty();
        let listed =
            self.machines.ids().into_iter().filter(|it| lists_all || founders.contains(it));
        listed.map(|node| PeerAddress::new(node, "")).collect()
    }

    /// Some processes compact their logs soon, so that members need snapshots.
    fn settings(&self) -> Settings {
        let mut settings = Node::settings();
        settings.election_timeout_min = ELECTION_TIMEOUT;
        settings.heartbeat_interval = ELECTION_TIMEOUT / 4;
        settings.first_election = self.setup.first_election;
        if self.shared.one_in(2) {
            settings.compaction.kept_entries_max = 2 + self.shared.below(20);
            settings.compaction.follower_bytes_max = 1 << 10;
        }
        settings
    }
}
