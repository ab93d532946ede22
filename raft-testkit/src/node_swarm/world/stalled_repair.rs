//! A member stops for good during its repair, and another one loses its disk. That takes longer than the faults of a plan last.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::NodeId;
use tokio::time::{sleep, timeout};

use super::progress::{PAUSE, expect};
use super::repairs::is_under_repair;
use super::state::{FOR_GOOD, World};

/// A repair may take only a few messages.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// The leader waits for the silence of the predecessor first.
const BEGINNING_TIME_MAX: Duration = Duration::from_secs(15);

/// `None` if no quorum can do without two members, or if the first repair ends too soon.
pub(super) async fn provoke(world: &World) -> Option<()> {
    let (stalled, waiting, others) = choose(world)?;
    let committed = || Some(world.member(world.leader(0)?, 0)?.committed_membership());
    world.wipe(stalled);
    let begun = async {
        while !committed().is_some_and(|it| is_under_repair(&it, stalled)) {
            sleep(LOOK_INTERVAL).await;
        }
    };
    timeout(BEGINNING_TIME_MAX, begun).await.ok()?;
    sleep(world.shared.millis(0..50)).await;
    world.shared.log(format_args!("node {stalled} stops for good in its repair"));
    world.stop(stalled, FOR_GOOD);
    world.is_quorum(&others).then_some(())?;
    world.wipe(waiting);
    let successor = world.machines.identity(waiting).incarnation;
    let admitted = async {
        while committed().is_none_or(|it| it.incarnation(waiting).is_some_and(|it| it != successor))
        {
            sleep(PAUSE).await;
        }
    };
    expect(world, &others, "a stalled repair gives up its turn", admitted).await?;
    is_under_repair(&*committed()?, stalled).then(|| world.count("repairs after a stalled one"))
}

/// Two members, and the other machines, which are a quorum.
fn choose(world: &World) -> Option<(NodeId, NodeId, BTreeSet<NodeId>)> {
    let (members, mut others) = (world.groups().first()?.1.members(), world.intact());
    let mut take = || {
        let left = Vec::from_iter(&members & &others);
        (!left.is_empty()).then_some(())?;
        others.take(&world.shared.random(|prng| *prng.pick(&left)))
    };
    let (stalled, waiting) = (take()?, take()?);
    world.is_quorum(&others).then_some((stalled, waiting, others))
}
