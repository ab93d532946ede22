//! Where requests come from: a closure, or a strategy of proptest.

use raft_core::Prng;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::types::{Encoded, Request, encoded};

pub(super) trait Generator: Send + Sync {
    /// The requests of one run, one for each seed.
    fn requests(&self, seeds: &[u64]) -> Vec<Encoded>;

    /// Offers simpler forms of the request of a seed. `fails` tells whether the failure remains with one.
    fn simplify(&self, _seed: u64, _fails: &mut dyn FnMut(Encoded) -> bool) {}
}

/// Each run has a clone, so that a counter in the closure begins anew.
pub(super) struct Closure<F>(pub(super) F);

impl<C, Q, F> Generator for Closure<F>
where
    C: Serialize + DeserializeOwned,
    Q: Serialize + DeserializeOwned,
    F: FnMut(&mut Prng) -> Request<C, Q> + Clone + Send + Sync,
{
    fn requests(&self, seeds: &[u64]) -> Vec<Encoded> {
        let mut generate = self.0.clone();
        seeds.iter().map(|&seed| as_bytes(&generate(&mut Prng::new(seed)))).collect()
    }
}

fn as_bytes<C, Q>(request: &Request<C, Q>) -> Encoded
where
    C: Serialize + DeserializeOwned,
    Q: Serialize + DeserializeOwned,
{
    match request {
        Request::Command(command) => Request::Command(encoded(command)),
        Request::Query(query) => Request::Query(encoded(query)),
    }
}

#[cfg(feature = "proptest")]
pub(super) mod strategies {
    use proptest::strategy::{Strategy, ValueTree};
    use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

    use super::*;

    const SIMPLIFICATIONS_MAX: usize = 200;

    /// Makes the strategy on each thread: most are not `Sync`.
    pub(crate) struct MakeStrategy<F>(pub(crate) F);

    impl<C, Q, S, F> Generator for MakeStrategy<F>
    where
        C: Serialize + DeserializeOwned,
        Q: Serialize + DeserializeOwned,
        S: Strategy<Value = Request<C, Q>>,
        F: Fn() -> S + Send + Sync,
    {
        fn requests(&self, seeds: &[u64]) -> Vec<Encoded> {
            let strategy = self.0();
            seeds.iter().map(|&seed| as_bytes(&tree(&strategy, seed).current())).collect()
        }

        fn simplify(&self, seed: u64, fails: &mut dyn FnMut(Encoded) -> bool) {
            let (mut tree, mut has_failed) = (tree(&self.0(), seed), true);
            for _ in 0..SIMPLIFICATIONS_MAX {
                if !(if has_failed { tree.simplify() } else { tree.complicate() }) {
                    return;
                }
                has_failed = fails(as_bytes(&tree.current()));
            }
        }
    }

    fn tree<S: Strategy>(strategy: &S, seed: u64) -> S::Tree {
        let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
        let tree = strategy.new_tree(&mut TestRunner::new_with_rng(Config::default(), rng));
        tree.unwrap_or_else(|reason| panic!("the strategy makes no request: {reason}"))
    }
}
