//! Measures what waiters, timers and snapshots cost a typed service. The node and its clients share this process.

#![expect(clippy::print_stdout, reason = "the output of the program")]

mod machine;

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use raft_server::BoxError;
use tokio::task::JoinSet;

use self::machine::{Command, Query, Site};

const WAITERS: u32 = 10_000;
const WRITERS: u32 = 64;
const TIMERS: u32 = 1_000_000;
const TURNS: usize = 5;

/// Longer than the interval at which the access of a waiter is checked.
const TURN: Duration = Duration::from_secs(6);

/// The state of the snapshots has so many values of a kilobyte.
const VALUES: u32 = 256_000;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    println!("| measure | result |\n| --- | --- |");
    waiters().await?;
    snapshot::<true>("with").await?;
    snapshot::<false>("without").await?;
    timers().await
}

async fn waiters() -> Result<(), BoxError> {
    let (site, mut ratios) = (Site::<true>::start().await?, Vec::new());
    for _ in 0..TURNS {
        let alone = writes(&site).await?;
        let clients =
            [(); 10].map(|()| site.client()).into_iter().collect::<Result<Vec<_>, _>>()?;
        let keys = (WRITERS..WRITERS + WAITERS).zip(clients.iter().cycle());
        let mut followers = Vec::from_iter(keys.map(|(key, it)| it.follow(&Query::Length(key))));
        try_join_all(followers.iter_mut().map(|it| it.next())).await?;
        let answered = || site.running.node.queries_answered().unwrap_or(0);
        let all_wait = answered() + u64::from(WAITERS);
        let mut waiting =
            JoinSet::from_iter(followers.into_iter().map(|mut it| async move { it.next().await }));
        while answered() < all_wait {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        ratios.push(writes(&site).await? / alone);
        if let Some(ended) = waiting.try_join_next() {
            return Err(format!("a waiter has ended: {ended:?}").into());
        }
        waiting.shutdown().await;
        for client in clients {
            client.client().close().await;
        }
    }
    ratios.sort_by(f64::total_cmp);
    println!(
        "| rate of {WRITERS} writers beside {WAITERS} waiters for other topics, to that without | {:.2} of {ratios:.2?} |",
        ratios[TURNS / 2]
    );
    Ok(site.running.shut_down().await?)
}

/// The writes of one turn.
async fn writes(site: &Site<true>) -> Result<f64, BoxError> {
    let (client, began) = (&site.client()?, Instant::now());
    let write = |key| async move {
        let mut count = 0.0;
        while began.elapsed() < TURN {
            client.propose(&Command::Put(key..key + 1, 100)).await?;
            count += 1.0;
        }
        Ok::<_, BoxError>(count)
    };
    Ok(try_join_all((0..WRITERS).map(write)).await?.into_iter().sum())
}

async fn snapshot<const COPIES: bool>(name: &str) -> Result<(), BoxError> {
    let site = Site::<COPIES>::start().await?;
    site.machine.propose(&Command::Put(0..VALUES, 1_000)).await?;
    let (node, began) = (site.running.node.clone(), Instant::now());
    let (snapshot, mut longest) =
        (tokio::spawn(async move { node.compact().await }), Duration::ZERO);
    while !snapshot.is_finished() {
        let sent = Instant::now();
        site.machine.propose(&Command::Put(0..1, 1_000)).await?;
        longest = longest.max(sent.elapsed());
    }
    snapshot.await??;
    println!(
        "| longest write during a snapshot of 256 MB, {name} quick copies | {longest:.0?} in {:.1?} |",
        began.elapsed()
    );
    Ok(site.running.shut_down().await?)
}

async fn timers() -> Result<(), BoxError> {
    let (site, time) = (Site::<false>::start().await?, Duration::from_secs(10));
    site.machine.propose(&Command::Put(0..1, 1)).await?;
    let began = Instant::now();
    site.machine.propose(&Command::Expire(0..TIMERS, time)).await?;
    let (mut pending, set) = (site.machine.follow(&Query::Timers), site.running.node.position());
    while pending.next().await? == TIMERS as usize {}
    let (first, entries) =
        (began.elapsed() - time, site.running.node.position().index.get() - set.index.get());
    while pending.next().await? > 0 {}
    println!("| entries while {TIMERS} timers are pending for {time:?} | {entries} |");
    println!(
        "| delay of the first and of the last of them | {first:.0?}, {:.1?} |",
        began.elapsed() - time
    );
    Ok(site.running.shut_down().await?)
}
