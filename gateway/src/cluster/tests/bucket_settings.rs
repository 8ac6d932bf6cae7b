//! The cache of bucket settings, and changes of settings.

use ursula_common::verb::{BucketChange, BucketSettings, ConfigureBucket};

use super::*;
use crate::tests::Mode;

const AGE: Duration = Duration::from_secs(10);

fn limited(readers: u32) -> BucketSettings {
    let mut settings = BucketSettings::default();
    settings.limits.readers = Some(readers);
    settings
}

#[tokio::test(start_paused = true)]
async fn returns_cached_settings_and_refreshes_them_in_the_background() {
    let world = World::new(FakeNode::new());
    quiet().await;
    for bucket in [bucket(), BucketName::default_bucket()] {
        let cached = || world.cluster.bucket_settings(&bucket, Instant::now());
        world.node.set_bucket(&bucket, Some(limited(1)));
        assert_eq!(cached(), None, "it does not wait");
        quiet().await;
        assert_eq!(cached(), Some(limited(1)));

        world.node.set_bucket(&bucket, Some(BucketSettings::default()));
        tokio::time::advance(AGE - Duration::from_millis(100)).await;
        assert_eq!(cached(), Some(limited(1)));
        quiet().await;
        assert_eq!(cached(), Some(limited(1)), "young settings are not looked up");
        tokio::time::advance(AGE).await;
        assert_eq!(cached(), Some(limited(1)), "the newest known settings");
        quiet().await;
        assert_eq!(cached(), Some(BucketSettings::default()));
        tokio::time::advance(AGE).await;
        world.node.set_bucket(&bucket, Some(limited(2)));
        assert_eq!(cached(), Some(BucketSettings::default()));
        quiet().await;
        assert_eq!(cached(), Some(limited(2)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_bucket_is_looked_up_once_in_a_while() {
    let world = World::new(FakeNode::new());
    quiet().await;
    for _ in 0..100 {
        assert_eq!(world.cluster.bucket_settings(&bucket(), Instant::now()), None);
        quiet().await;
        assert_eq!(world.cluster.current_bucket_settings(&bucket()).await, Err(Error::BucketNotFound));
    }
    assert_eq!(world.node.bucket_lookups(), 1);
    tokio::time::advance(Duration::from_secs(1)).await;
    world.node.set_bucket(&bucket(), Some(limited(1)));
    assert_eq!(world.cluster.current_bucket_settings(&bucket()).await, Ok(limited(1)));
}

#[tokio::test(start_paused = true)]
async fn many_unknown_names_cause_few_look_ups_at_a_time() {
    let world = World::new(FakeNode::new());
    quiet().await;
    world.node.turn(Mode::Frozen);
    for number in 0..1000 {
        let name = BucketName::parse(&format!("invented-{number}")).expect("a name");
        assert_eq!(world.cluster.bucket_settings(&name, Instant::now()), None);
    }
    quiet().await;
    assert!((1..=64).contains(&world.node.bucket_lookups()), "{} look-ups", world.node.bucket_lookups());
}

#[tokio::test(start_paused = true)]
async fn old_settings_count_while_the_storage_nodes_do_not_answer() {
    let world = World::new(FakeNode::new());
    quiet().await;
    world.node.set_bucket(&bucket(), Some(limited(1)));
    assert_eq!(world.cluster.current_bucket_settings(&bucket()).await, Ok(limited(1)));
    world.node.turn(Mode::Frozen);
    tokio::time::advance(AGE).await;
    let started = Instant::now();
    assert_eq!(world.cluster.current_bucket_settings(&bucket()).await, Ok(limited(1)));
    assert_eq!(started.elapsed().as_secs(), 2);
    // The next requests do not wait.
    assert_eq!(world.cluster.current_bucket_settings(&bucket()).await, Ok(limited(1)));
    assert_eq!(started.elapsed().as_secs(), 2);
    let other = BucketName::parse("other").expect("a name");
    assert_eq!(world.cluster.current_bucket_settings(&other).await, Err(Error::Unavailable));
}

#[tokio::test(start_paused = true)]
async fn sends_settings_again_while_the_meta_group_starts_their_rule() {
    let mut world = World::new(FakeNode::new());
    let mut lane = world.node.lane(10).await;
    let configure = ConfigureBucket { bucket: bucket(), create: Some(Ack::Quorum), change: BucketChange::default() };
    let (cluster, wanted) = (world.cluster.clone(), configure.clone());
    let answer = tokio::spawn(async move { cluster.submit(&Op::ConfigureBucket(wanted)).await });

    let refused = op(&mut lane).await;
    lane.answer_op(&refused, Err(Error::UpgradePending));

    let sent = op(&mut lane).await;
    assert_eq!((sent.group, wire::decode_op(sent.op.clone())), (0, Ok(Op::ConfigureBucket(configure.clone()))));
    lane.answer_op(&sent, Ok(Reply::Bucket(true)));
    assert_eq!(answer.await.expect("no panic"), Ok(Reply::Bucket(true)));
}
