//! What befalls a backup for some seconds, beside the city's faults: a node's clock is far off, or the store is full.

use super::store::SimStore;
use crate::city::env::SimEnv;
use crate::city::run::Stage;
use gossip::rng::Rng;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const HOUR_MS: i64 = 3_600_000;
const JUMPS_MS: [i64; 4] = [20_000, 2 * HOUR_MS, 365 * 24 * HOUR_MS, -2 * HOUR_MS];

pub(super) async fn draw(store: Arc<SimStore>, envs: Vec<SimEnv>, stage: Rc<Stage>, seed: u64) {
    let mut rng = Rng::new(seed ^ 0xB10);
    while !stage.is_over.get() {
        tokio::time::sleep(Duration::from_millis(rng.between(1000, 5000))).await;
        let time = Duration::from_millis(rng.between(500, 3000));
        if rng.chance(250) {
            store.set_full(true);
            tokio::time::sleep(time).await;
            store.set_full(false);
            continue;
        }
        // A node that starts with a wrong clock cannot know it, so its moments are as wrong.
        let (env, jump_ms) = (&envs[rng.below(envs.len() as u64) as usize], JUMPS_MS[rng.below(4) as usize]);
        if stage.is_formed.get() {
            env.jump_clock(jump_ms);
            tokio::time::sleep(time).await;
            env.jump_clock(0);
        }
    }
}
