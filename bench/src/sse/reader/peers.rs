//! How a live reader follows a stream of Redis or NATS, and resumes after its last message.

use tokio::time::Instant;

use super::{Reader, START};
use crate::Error;
use crate::nats::{self, Delivery, Nats};
use crate::redis::Redis;

impl Reader {
    /// Reads what is stored, then repeats `XREAD BLOCK`.
    pub(super) async fn follow_redis(&mut self, redis: &Redis) -> Result<(), Error> {
        if self.offset == START {
            self.offset = "0-0".to_owned();
        }
        let run = self.run.clone();
        let mut permit = Some(run.connecting.acquire().await);
        let mut connection = redis.reader(self.stream).await?;
        loop {
            let entries = connection.read(&self.offset, permit.is_none()).await?;
            let now = Instant::now();
            for (id, event) in entries {
                self.deliver(event, now);
                self.offset.clear();
                self.offset.push_str(&String::from_utf8_lossy(id));
            }
            if permit.take().is_some() {
                self.count_connection();
                self.join(true);
            }
        }
    }

    /// Creates a consumer, and receives what the server pushes.
    pub(super) async fn follow_nats(&mut self, nats: &Nats) -> Result<(), Error> {
        let run = self.run.clone();
        let permit = run.connecting.acquire().await;
        let mut consumer = nats.reader(self.stream, self.sequence + 1).await?;
        while !nats::in_time(consumer.next(|delivery| self.receive(delivery))).await? {}
        drop(permit);
        loop {
            consumer.next(|delivery| self.receive(delivery)).await?;
        }
    }

    /// Returns whether the delivery confirms the creation of the consumer.
    fn receive(&mut self, delivery: Delivery<'_>) -> bool {
        match delivery {
            Delivery::Created { up_to_date } => {
                self.count_connection();
                self.join(up_to_date);
                true
            }
            Delivery::Message { sequence, up_to_date, payload } => {
                self.deliver(payload, Instant::now());
                self.sequence = sequence;
                self.join(up_to_date);
                false
            }
        }
    }
}
