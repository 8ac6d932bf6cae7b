//! The upkeep of a node's disk, in simulated time: freeing space, the scrub, and purges.

mod full;
mod released;
mod scrub;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use ursula_common::clock::ManualClock;
use ursula_common::verb::{Create, Lifetime, Op};
use ursula_common::{Attributes, Millis, StreamKey};
use ursula_storage_node::{Formation, Node, NodeConfig, Platform, Runtime, Sizes};
use ursula_wal::FaultIo;

use crate::world::{BINARY, GROUPS, World, create, created, within};

const DISK_BYTES: u64 = 64 << 20;
const SEGMENT_BYTES: u64 = 256 << 10;
const SECTION_BYTES: u64 = 8 << 10;

/// What outlasts a restart.
struct Machine {
    disk: FaultIo,
    clock: Arc<ManualClock>,
    platform: Platform,
    config: NodeConfig,
}

impl Machine {
    fn new() -> Machine {
        let disk = FaultIo::new(DISK_BYTES);
        let clock = Arc::new(ManualClock::at(Millis(1000)));
        let section_bytes = SECTION_BYTES as usize;
        let platform = Platform {
            io: Arc::new(disk.clone()),
            runtime: Runtime::Tasks(Arc::new(|_| Duration::from_millis(1))),
            sizes: Sizes { section_bytes, block_bytes: 256, changed_bytes_min: 32 << 10, ..Sizes::default() },
            ..Platform::system(clock.clone())
        };
        let config = NodeConfig {
            cores: Some(1),
            groups: Some(GROUPS),
            data_dir: Some(PathBuf::from("/data")),
            segment_bytes: SEGMENT_BYTES,
            disk_reserve_bytes: SEGMENT_BYTES,
            log_scrub_bytes_per_second: 0,
            table_cache_bytes: 0,
            ..NodeConfig::default()
        };
        Machine { disk, clock, platform, config }
    }

    async fn start(&self) -> World {
        let node = Node::start_on(&self.config, Formation::Alone, self.platform.clone());
        World::around(node.await.expect("a node")).await
    }

    async fn restart(&self, world: World) -> World {
        within(world.node.stop()).await.expect("a stop");
        self.disk.kill();
        self.start().await
    }

    /// The files whose paths contain a text, with their content.
    fn files(&self, text: &str) -> Vec<(PathBuf, Vec<u8>)> {
        let paths = self.disk.files().into_iter().filter(|path| path.to_string_lossy().contains(text));
        paths.filter_map(|path| Some((path.clone(), self.disk.contents(&path)?))).collect()
    }
}

fn run(world: &World, number: usize) -> StreamKey {
    world.key_in(1, &format!("run-{number}"))
}

/// Creates empty streams in group 1 that take 4 kB each in its tables.
async fn add_runs(world: &mut World, numbers: Range<usize>, lifetime: Lifetime) {
    let attributes = Attributes::from_stored(&format!(r#"{{"title":"{}"}}"#, "x".repeat(4000))).expect("attributes");
    for number in numbers {
        let Op::Create(plain) = create(&run(world, number), BINARY) else { unreachable!() };
        let create = Create { lifetime: lifetime.clone(), attributes: Some(attributes.clone()), ..plain };
        created(world.submit(Op::Create(create)).await);
    }
}

/// Lets the node finish its background work, and update its gauges.
async fn settle() {
    sleep(Duration::from_secs(10)).await;
}
