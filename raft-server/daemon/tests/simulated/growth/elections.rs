//! The services Lock and Election.
//!
//! No index orders the contenders by their creation. So whoever needs the first one, or the one before itself, reads
//! all of them: these cases are linear for one caller, and a product for many.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use raft_server_store::etcd_types::etcd::{
    CampaignRequest, LeaderKey, LeaderRequest, LockRequest, ProclaimRequest, ResignRequest,
    UnlockRequest,
};
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;

use super::meter::Growth::{Constant, Linear, Product, Scan};
use super::world::{LARGE_LEASE, World};

/// The name of the election, and of the lock, that has many waiters.
pub(super) const QUEUE: &str = "other/queue";

/// The candidates of [`QUEUE`].
struct Queue {
    elected: Mutex<mpsc::UnboundedReceiver<LeaderKey>>,
    leader: Mutex<LeaderKey>,
}

pub(super) async fn cases(world: &World<'_>) {
    let World { services, caller, .. } = world;
    let queue = Queue::form(world).await;
    let free = async |_| {
        let lock = services.lock(caller, LockRequest { name: "other/free".into(), lease: 2 });
        services.unlock(caller, UnlockRequest { key: lock.await.unwrap().key }).await.unwrap();
    };
    world.repeat(Constant, "Lock/Lock Lock/Unlock: without waiters", free).await;
    let wait = async |_| {
        let lock = services.lock(caller, LockRequest { name: QUEUE.into(), lease: LARGE_LEASE });
        assert!(timeout(Duration::from_millis(400), lock).await.is_err());
    };
    world.repeat(Scan, "Lock/Lock: one more waiter, which gives up", wait).await;
    let unlock = async |_| {
        let key = queue.leader.lock().await.key.clone();
        services.unlock(caller, UnlockRequest { key }).await.unwrap();
        queue.next_leader().await;
    };
    world.repeat(Scan, "Lock/Unlock: wakes one waiter", unlock).await;
    elections(world, &queue).await;
}

async fn elections(world: &World<'_>, queue: &Queue) {
    let World { services, caller, scale, .. } = world;
    let name = || LeaderRequest { name: QUEUE.into() };
    let leader = async || Some(queue.leader.lock().await.clone());
    let proclaim = async |_| {
        let request = ProclaimRequest { leader: leader().await, value: "value".into() };
        services.proclaim(caller, request).await.unwrap();
    };
    let resign = async |_| {
        services.resign(caller, ResignRequest { leader: leader().await }).await.unwrap();
        queue.next_leader().await;
    };
    let observe = async || {
        let mut observer = services.observe(caller.clone(), name()).boxed();
        observer.next().await.unwrap().unwrap();
        observer
    };
    let ask = async |_| _ = services.leader(caller, name()).await.unwrap();
    // These two copy each contender that they read.
    world.repeat(Linear, "Election/Leader: with waiters", ask).await;
    world.repeat(Linear, "Election/Observe: with waiters", async |_| drop(observe().await)).await;
    world.repeat(Constant, "Election/Proclaim: with waiters", proclaim).await;
    world.repeat(Scan, "Election/Resign: wakes one waiter", resign).await;

    let observers = join_all((0..10 * scale).map(|_| observe())).await;
    let observers: Vec<_> = observers.into_iter().map(Mutex::new).collect();
    let notified = async || {
        let next = observers.iter().map(async |it| it.lock().await.next().await.unwrap().unwrap());
        join_all(next).await;
    };
    let observed = async |round| _ = tokio::join!(proclaim(round), notified());
    world.repeat(Linear, "Election/Proclaim: with waiters and observers", observed).await;
    let observed = async |round| _ = tokio::join!(resign(round), notified());
    world.repeat(Linear, "Election/Resign: with waiters and observers", observed).await;
}

impl Queue {
    /// The candidates wait in tasks of their own, until the cluster ends.
    async fn form(world: &World<'_>) -> Self {
        let (sender, elected) = mpsc::unbounded_channel();
        let queue = Self { elected: Mutex::new(elected), leader: Mutex::default() };
        let campaigns = async {
            for lease in (2..).take(20 * world.scale) {
                let (services, caller) = (world.services.clone(), world.caller.clone());
                let request = CampaignRequest { name: QUEUE.into(), lease, value: "value".into() };
                let sender = sender.clone();
                tokio::spawn(async move {
                    let elected = services.campaign(&caller, request).await;
                    elected.map(|it| sender.send(it.leader.unwrap()))
                });
            }
            queue.next_leader().await;
        };
        world.once(Product, "Election/Campaign: each candidate reads all others", campaigns).await;
        queue
    }

    async fn next_leader(&self) {
        *self.leader.lock().await = self.elected.lock().await.recv().await.unwrap();
    }
}
