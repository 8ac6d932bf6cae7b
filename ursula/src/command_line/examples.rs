//! The examples in the help of commands. A test parses each of them.

/// How many examples the help of a group of commands has.
const GROUP_EXAMPLES_MAX: usize = 4;

/// One example on each line. A group shows the first example of each of its first commands here, so the most useful come first.
const EXAMPLES: &str = r#"ursula dev --data-dir data
ursula dev --listen localhost:5000
ursula demo
ursula demo --fast --url http://localhost:5000
ursula stream create orders --content-type application/json
ursula stream create log/today --content-type text/plain --max-age 604800
ursula stream create orders-retry --fork-of orders
ursula stream append orders '{"type":"placed","total":12}'
ursula stream append log/today --lines --file app.log
ursula stream read orders
ursula stream read orders -n 10 --where /type=placed
ursula stream read hello --bucket demo --at 10m
ursula stream tail orders
ursula stream tail --prefix run/ --where /type=error
ursula stream ls
ursula stream ls run/ --recent --long --where /status=failed
ursula stream ls --bucket shop --json
ursula stream grep -i timeout --prefix run/ --at 1h
ursula stream diff run/1 run/2
ursula stream diff run/1 run/2 --ignore /id --ignore '/items/*/time' --json
ursula stream first orders --fold 'sum /total by /user' --where '/ada>100'
ursula stream attributes run/1
ursula stream attributes run/1 '{"status":"failed"}'
ursula stream set-timer run/1 approval --after 1d --data '{"type":"timeout"}' --close
ursula stream timers run/1
ursula stream cancel-timer run/1 approval
ursula stream export --prefix run/ --resume runs.ndjson
ursula stream import runs.ndjson --as copy/
ursula stream snapshot orders
ursula stream state orders --at 10m
ursula stream state orders --fold 'count by /type'
ursula stream snapshots orders
ursula stream publish orders --at 0000000000000000_0000000000000028 --file state.json
ursula stream head orders
ursula stream close run/1
ursula stream delete run/1
ursula stream undelete run/1 --as run/1-again
ursula stream erase --prefix ada/ --dry-run
ursula stream erase --where /user=ada --wait
ursula stream erasure ID --wait
ursula stream trim orders --before 0000000000000000_0000000000000028
ursula stream retention --prefix run/ --max-age 30d --dry-run
ursula stream retention orders --ttl none
ursula stream restore orders orders-again --from s3://streams/production --at 1h
ursula bucket ls
ursula bucket ls --usage
ursula bucket create shop
ursula bucket create drafts --keep-deleted 7d --max-streams 1000
ursula bucket show shop
ursula bucket update shop --public
ursula bucket update drafts --default-ttl 30d --max-streams none
ursula bucket delete shop
ursula top
ursula top --bucket shop --once
ursula subscription create mail --pattern 'orders/*' --wake-stream wakes/mail
ursula subscription create billing --stream orders --webhook https://billing.example/hook --from start
ursula subscription ls
ursula subscription show mail --pending-only
ursula subscription update mail --dead-letter dead/mail --max-attempts 3
ursula subscription replay mail
ursula subscription delete mail
ursula fold new totals --language javascript
ursula fold test totals/fold.js totals/events.json
ursula fold push 'count by /type' --prefix orders/
ursula fold push totals/fold.js --name totals --opt-in
ursula fold ls
ursula fold rm totals
ursula cluster local
ursula cluster local --dir trial --listen localhost:6437
ursula cluster status
ursula cluster status --address node-1:4438 --check
ursula cluster add-node --node 4=node-4:4438 --address node-1:4438
ursula cluster drain 2 --address node-1:4438
ursula cluster undrain 2 --address node-1:4438
ursula cluster init --node 1=node-1:4438 --node 2=node-2:4438 --node 3=node-3:4438
ursula cluster find orders --bucket shop
ursula cluster remove-node 4 --dry-run
ursula cluster replace-node 2 --node 5=node-5:4438
ursula cluster set-address --node 2=10.0.0.12:4438
ursula cluster rebalance --dry-run
ursula cluster repair 2
ursula cluster stop-writes --address node-1:4438
ursula cluster resume-writes --address node-1:4438
ursula token key signing
ursula token create --key signing.pem --prefix run/ --allow read,append --expires-in 1h
ursula token create --key signing.pem --prefix jobs/ --allow read,append --subscription jobs
ursula token inspect TOKEN --keys signing.json
ursula backup verify --from s3://streams/production
ursula backup accept-loss packs/00000001/0000000000000001-0000000000000009-5f3a9c0e12d47b68 --store s3://streams/production
ursula backup check-store --store s3://streams/production
ursula restore --from file:///backup/store --to-data-dir restored
ursula restore --from s3://streams/old --store s3://streams/new --address node-1:4438
ursula certificate server streams.example.com --out certificates
ursula certificate cluster --out certificates
ursula certificate client ada --out certificates
ursula bench append --url http://127.0.0.1:4437 --streams 500 --connections 64
ursula bench sse --url http://127.0.0.1:4437 --readers 1000 --rate 20
ursula bench create --url http://127.0.0.1:4437 --streams 10000
ursula bench catchup --url http://127.0.0.1:4437 --readers 4
ursula completions bash
ursula log dump /var/lib/ursula --summary
ursula debug bundle --address node-1:4438 --out report.tar.gz
ursula gateway --node node-1:4438 --node node-2:4438 --node node-3:4438
ursula storage-node --config tls.toml --listen 0.0.0.0:4438 --data-dir /var/lib/ursula --peer node-1:4438 --peer node-2:4438 --peer node-3:4438
"#;

/// The end of the help of the command with this path, such as `ursula stream ls`.
pub(super) fn help(path: &str, is_group: bool) -> String {
    let mut examples = below(path);
    if is_group {
        let subcommand_position = path.split(' ').count();
        examples.dedup_by_key(|example| example.split(' ').nth(subcommand_position));
        examples.truncate(GROUP_EXAMPLES_MAX);
    }

    format!("Examples:\n  {}", examples.join("\n  "))
}

/// The examples of a command and of its subcommands.
pub(super) fn below(path: &str) -> Vec<&'static str> {
    let with_arguments = format!("{path} ");

    EXAMPLES.lines().filter(|example| *example == path || example.starts_with(&with_arguments)).collect()
}
