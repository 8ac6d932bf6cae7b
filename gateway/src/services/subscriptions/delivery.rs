//! Checks a subscription, and delivers its wakes.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use ursula_common::verb::{Append, Op, Producer, Reply};
use ursula_common::{ContentType, Error, StreamKey};
use ursula_subscriptions::{Delivery, Due, Report, SubscriptionError, WakeEvent};

use super::store::SubscriptionKey;
use super::watched::Checked;
use super::{RequestError, Subscriptions};

/// How often the result of a delivery is noted before it is given up. The delivery is repeated then.
const REPORTS_MAX: u32 = 5;
const REPORT_PAUSE: Duration = Duration::from_millis(200);

/// A delivery that is due.
pub(super) struct DueDelivery {
    pub(super) wake_id: String,
    delivery: Delivery,
}

/// The end of a delivery.
pub(super) struct Delivered {
    pub(super) wake_id: String,
}

impl Subscriptions {
    /// Ends a lease that was not renewed, and begins a wake if there is work. `None` if the subscription does not exist.
    pub(super) async fn check(&self, key: &SubscriptionKey) -> Result<Option<Box<Checked>>, RequestError> {
        let Some(known) = self.load(key).await? else { return Ok(None) };
        self.compact(key, &known).await?;
        let now = self.0.clock.now();
        let is_due = match known.state.due() {
            None => known.state.wake.is_none(),
            Some(Due::Delivery(at) | Due::Expiry(at)) => at <= now,
        };
        if !is_due {
            return Ok(Some(Box::new(Checked::new(&known.state, None))));
        }
        let decide = self.decide(
            key,
            Some(&[]),
            |_| Ok(()),
            |transition| {
                transition.check();
                Ok(())
            },
        );
        let (known, tails) = match decide.await {
            Ok(decided) => (decided.known, decided.tails),
            Err(RequestError::Refused(SubscriptionError::NotFound)) => return Ok(None),
            Err(failed) => return Err(failed),
        };
        let is_due = matches!(known.state.due(), Some(Due::Delivery(at)) if at <= self.0.clock.now());
        let delivery = known.state.delivery(key.id.as_str(), &tails).filter(|_| is_due);
        let wake = known.state.wake.as_ref();
        let due = delivery.zip(wake).map(|(delivery, wake)| DueDelivery { wake_id: wake.id.clone(), delivery });
        Ok(Some(Box::new(Checked::new(&known.state, due))))
    }

    /// Delivers a wake and notes the result.
    pub(super) async fn deliver(&self, key: &SubscriptionKey, due: DueDelivery) -> Delivered {
        let DueDelivery { wake_id, delivery } = due;
        let report = match &delivery {
            Delivery::Webhook { .. } => match self.0.deliveries.acquire().await {
                Ok(_place) => self.0.webhooks.deliver(&key.bucket, key.id.as_str(), &delivery).await,
                Err(_) => return Delivered { wake_id },
            },
            Delivery::Event { stream, event, producer } => match self.append(key, stream, event, producer).await {
                Ok(()) => Report::Accepted,
                Err(error) => Report::Failed { reason: format!("wake_stream {stream}: {error}"), retry_after: None },
            },
        };
        // Only a receiver that is finished moves cursors, and makes the next wake.
        let streams: Option<&[Arc<str>]> = (report == Report::Done).then_some(&[]);
        for _ in 0..REPORTS_MAX {
            let noted = self.decide(
                key,
                streams,
                |_| Ok(()),
                |transition| {
                    transition.report(&wake_id, report.clone());
                    Ok(())
                },
            );
            match noted.await {
                Err(RequestError::Error(_)) => sleep(REPORT_PAUSE).await,
                Ok(_) | Err(RequestError::Refused(_)) => break,
            }
        }
        Delivered { wake_id }
    }

    /// Appends the event of a wake. A repeated one is stored once.
    async fn append(
        &self,
        key: &SubscriptionKey,
        stream: &str,
        event: &WakeEvent,
        producer: &str,
    ) -> Result<(), Error> {
        let mut body = serde_json::to_vec(event).expect("texts and numbers are valid in JSON");
        body.push(b',');
        let append = Append {
            key: StreamKey::parse(key.bucket.as_str(), stream).map_err(|_| Error::Malformed)?,
            content_type: Some(ContentType::parse("application/json")),
            body: body.into(),
            close: false,
            producer: Some(Producer { id: producer.into(), epoch: event.generation, seq: 0 }),
            stream_seq: None,
            expected_offset: None,
        };
        match self.0.cluster.submit(&Op::Append(append)).await {
            Ok(Reply::Appended(_)) => Ok(()),
            Ok(_) => Err(Error::OutcomeUnknown),
            // A later wake was announced already.
            Err(Error::StaleEpoch { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
