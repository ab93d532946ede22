//! Three hosts with the real watch, around two groups that are reduced to who leads and who sleeps.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use raft_core::{GroupId, LogIndex, Membership, NodeId, Term};
use raft_server_groups::watch::{Action, SleepPoint, Watch, WatchNote};

pub(crate) const HOSTS: usize = 3;
pub(crate) const GROUPS: usize = 2;
const SILENT_TICKS_MAX: u32 = 2;

static MEMBERS: LazyLock<Arc<Membership>> =
    LazyLock::new(|| Arc::new(Membership::of_voters((0..HOSTS).map(id))));

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct World {
    /// `None` for a host that is down.
    pub(crate) watches: [Option<Watch>; HOSTS],
    pub(crate) members: [[Member; HOSTS]; GROUPS],
    /// The directions in which nothing arrives.
    pub(crate) cuts: BTreeSet<(usize, usize)>,
    pub(crate) notes: Vec<(usize, usize, WatchNote)>,
    /// Whether a watch has requested an election.
    pub(crate) has_elected: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Member {
    pub(crate) term: u64,
    pub(crate) last: u64,
    pub(crate) leader: Option<usize>,
    pub(crate) mode: Mode,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Mode {
    Awake,
    Asleep,
    Stopped,
}

fn id(host: usize) -> NodeId {
    NodeId(host as u64 + 1)
}

fn place(number: u64) -> usize {
    usize::try_from(number).unwrap()
}

impl World {
    /// Connected hosts. Host 0 leads group 0, and host 1 group 1.
    pub(crate) fn new() -> Self {
        let member = |leader| Member { term: 1, last: 1, leader: Some(leader), mode: Mode::Awake };
        let mut world = Self {
            watches: std::array::from_fn(|host| Some(new_watch(host))),
            members: std::array::from_fn(|group| [member(group); HOSTS]),
            cuts: BTreeSet::new(),
            notes: Vec::new(),
            has_elected: false,
        };
        (0..3).for_each(|_| world.tick_all());
        world
    }

    pub(crate) fn reaches(&self, from: usize, to: usize) -> bool {
        self.watches[from].is_some()
            && self.watches[to].is_some()
            && !self.cuts.contains(&(from, to))
    }

    pub(crate) fn connects(&self, one: usize, other: usize) -> bool {
        self.reaches(one, other) && self.reaches(other, one)
    }

    pub(crate) fn leads(&self, group: usize, host: usize) -> bool {
        self.members[group][host].leader == Some(host)
    }

    /// The members that run, and exchange messages with this one, which is among them.
    pub(crate) fn around(&self, group: usize, host: usize) -> Vec<usize> {
        let runs = |other: usize| self.members[group][other].mode != Mode::Stopped;
        (0..HOSTS).filter(|&other| runs(other) && self.connects(host, other)).collect()
    }

    pub(crate) fn tick(&mut self, host: usize) {
        self.call(host, |watch| watch.on_tick(0, false));
    }

    pub(crate) fn tick_all(&mut self) {
        (0..HOSTS).for_each(|host| self.tick(host));
        self.deliver_all();
    }

    pub(crate) fn deliver_all(&mut self) {
        for _ in 0..1_000 {
            if self.notes.is_empty() {
                return;
            }
            self.deliver(0);
        }
        panic!("notes cause each other without an end");
    }

    pub(crate) fn deliver(&mut self, at: usize) {
        let (from, to, note) = self.notes.remove(at);
        self.call(to, |watch| watch.on_note(id(from), note));
    }

    /// The process ends, and its peers learn that from their transports.
    pub(crate) fn kill(&mut self, host: usize, is_noticed: bool) {
        self.watches[host] = None;
        (0..GROUPS).for_each(|group| self.stop(group, host));
        for peer in (0..HOSTS).filter(|_| is_noticed) {
            self.call(peer, |watch| watch.on_unreachable(id(host)));
        }
    }

    pub(crate) fn restart(&mut self, host: usize) {
        self.watches[host] = Some(new_watch(host));
        self.members.iter_mut().for_each(|group| group[host].mode = Mode::Awake);
    }

    pub(crate) fn stop(&mut self, group: usize, host: usize) {
        self.call(host, |watch| watch.on_awake(GroupId(group as u64)));
        let member = &mut self.members[group][host];
        (member.mode, member.leader) = (Mode::Stopped, None);
    }

    /// Anything but a message of its leader makes a follower tell that.
    pub(crate) fn wake(&mut self, group: usize, host: usize, tells: bool) {
        let member = &mut self.members[group][host];
        if member.mode == Mode::Asleep {
            member.mode = Mode::Awake;
            let (group, leader) = (GroupId(group as u64), member.leader.unwrap());
            self.call(host, |watch| {
                watch.on_awake(group);
                if tells && leader != host {
                    watch.refuse(group, id(leader));
                }
            });
        }
    }

    /// A heartbeat of a leader that is awake. It steps down without a quorum.
    pub(crate) fn heartbeat(&mut self, group: usize, leader: usize) {
        let own = self.members[group][leader];
        let mut count = 0;
        for host in 0..HOSTS {
            let member = self.members[group][host];
            if member.mode == Mode::Stopped || !self.reaches(leader, host) {
                continue;
            }
            self.wake(group, host, false);
            if member.term <= own.term {
                self.members[group][host] = own;
                count += usize::from(self.reaches(host, leader));
            }
        }
        if count < 2 {
            self.members[group][leader].leader = None;
        }
    }

    /// A leader falls asleep if all members that its host is connected to have responded.
    pub(crate) fn try_sleep(&mut self, group: usize, leader: usize) {
        self.heartbeat(group, leader);
        let (own, around) = (self.members[group][leader], self.around(group, leader));
        let watch = self.watches[leader].as_ref().unwrap();
        let is_level = |host| around.contains(&host) && self.members[group][host] == own;
        if self.leads(group, leader)
            && (0..HOSTS).all(|host| is_level(host) || !watch.is_connected(id(host)))
        {
            self.fall_asleep(group, leader, leader);
        }
    }

    /// The election timeout of a member that is awake. Members that follow a leader which they hear refuse.
    pub(crate) fn campaign(&mut self, group: usize, host: usize) {
        self.members[group][host].leader = None;
        let own = self.members[group][host];
        let mut votes = vec![host];
        for voter in self.around(group, host).into_iter().filter(|&voter| voter != host) {
            self.wake(group, voter, true);
            let member = self.members[group][voter];
            let is_led = |leader| self.leads(group, leader) && self.reaches(leader, voter);
            if !member.leader.is_some_and(is_led) && member.last <= own.last {
                votes.push(voter);
            }
        }
        if votes.len() >= 2 {
            let term = self.members[group].iter().map(|member| member.term).max().unwrap() + 1;
            self.members[group][host] = Member { term, last: term * 10, leader: Some(host), ..own };
            self.heartbeat(group, host);
        }
    }

    fn fall_asleep(&mut self, group: usize, host: usize, leader: usize) -> bool {
        let (point, mut sleeps) = (self.members[group][host].point(), false);
        self.call(host, |watch| {
            sleeps = watch.fall_asleep(GroupId(group as u64), id(leader), point, &MEMBERS);
        });
        if sleeps {
            self.members[group][host].mode = Mode::Asleep;
        }
        sleeps
    }

    fn call(&mut self, host: usize, call: impl FnOnce(&mut Watch)) {
        let Some(watch) = &mut self.watches[host] else { return };
        call(watch);
        for action in watch.take_actions() {
            self.act(host, action);
        }
    }

    fn act(&mut self, host: usize, action: Action) {
        match action {
            Action::Send(to, note) if self.reaches(host, place(to.0 - 1)) => {
                self.notes.push((host, place(to.0 - 1), note));
            }
            Action::Offer(group, leader, point) => {
                let (at, from) = (place(group.0), place(leader.0 - 1));
                let member = self.members[at][host];
                let agrees = member.leader == Some(from) && member.point() == point;
                if !(agrees && self.fall_asleep(at, host, from)) {
                    self.call(host, |watch| watch.refuse(group, leader));
                }
            }
            Action::Wake(group) => self.wake(place(group.0), host, true),
            Action::Elect(group) => {
                self.has_elected = true;
                self.wake(place(group.0), host, false);
            }
            Action::Send(..) | Action::Connected(_) | Action::Lost(_) => {}
        }
    }
}

impl Member {
    pub(crate) const fn point(self) -> SleepPoint {
        SleepPoint { term: Term(self.term), last: LogIndex(self.last) }
    }
}

fn new_watch(host: usize) -> Watch {
    let mut watch = Watch::new(id(host), SILENT_TICKS_MAX);
    watch.set_peers((0..HOSTS).filter(|&peer| peer != host).map(id));
    watch
}
