//! Conversions for the call `Find`.

use std::cmp::Reverse;

use ursula_common::verb::{ListEntry, ListOrder, ListPart, ListPosition, Sieve};
use ursula_common::{Error, Stamp};

use crate::v1;
use crate::v1::find_request::{Order, Recent};
use crate::v1::list_changed_request::Sieve as WireSieve;

impl v1::ListChangedRequest {
    /// The streams that are needed.
    pub fn sieve(&self) -> Sieve {
        match self.sieve {
            None | Some(WireSieve::OnlyOpen(false)) => Sieve::All,
            Some(WireSieve::BytesMin(bytes)) => Sieve::Large(bytes),
            Some(WireSieve::OnlyOpen(true)) => Sieve::Open,
        }
    }

    /// Sets [`Self::sieve`].
    pub fn set_sieve(&mut self, sieve: Sieve) {
        self.sieve = match sieve {
            Sieve::All => None,
            Sieve::Large(bytes) => Some(WireSieve::BytesMin(bytes)),
            Sieve::Open => Some(WireSieve::OnlyOpen(true)),
        };
    }
}

impl v1::FindRequest {
    /// The order that the request names.
    pub fn list_order(&self) -> ListOrder {
        match self.order {
            None => ListOrder::Name,
            Some(Order::Folders(prefix)) => ListOrder::Folders(prefix as usize),
            Some(Order::Recent(Recent {})) => ListOrder::Recent,
            Some(Order::MovedSince(since)) => ListOrder::MovedSince(Stamp(since)),
        }
    }

    /// Names an order.
    pub fn set_list_order(&mut self, order: ListOrder) {
        self.order = match order {
            ListOrder::Name => None,
            ListOrder::Folders(prefix) => Some(Order::Folders(u32::try_from(prefix).unwrap_or(u32::MAX))),
            ListOrder::Recent => Some(Order::Recent(Recent {})),
            ListOrder::MovedSince(since) => Some(Order::MovedSince(since.0)),
        };
    }
}

impl From<ListPosition> for v1::ListPosition {
    fn from(ListPosition { stamp: Reverse(stamp), name }: ListPosition) -> v1::ListPosition {
        v1::ListPosition { stamp: stamp.0, name }
    }
}

impl From<v1::ListPosition> for ListPosition {
    fn from(v1::ListPosition { stamp, name }: v1::ListPosition) -> ListPosition {
        ListPosition { stamp: Reverse(Stamp(stamp)), name }
    }
}

impl From<ListPart> for v1::FindReply {
    fn from(ListPart { entries, next, last_stamp }: ListPart) -> v1::FindReply {
        let entry = |ListEntry { position, info }| v1::ListEntry {
            position: Some(position.into()),
            info: info.map(Into::into),
        };
        v1::FindReply {
            entries: entries.into_iter().map(entry).collect(),
            next: next.map(Into::into),
            last_stamp: last_stamp.0,
        }
    }
}

impl TryFrom<v1::FindReply> for ListPart {
    type Error = Error;

    fn try_from(v1::FindReply { entries, next, last_stamp }: v1::FindReply) -> Result<ListPart, Error> {
        let entry = |v1::ListEntry { position, info }| {
            let info = info.map(TryInto::try_into).transpose()?;
            Ok(ListEntry { position: position.ok_or(Error::Malformed)?.into(), info })
        };
        let entries = entries.into_iter().map(entry).collect::<Result<_, Error>>()?;
        Ok(ListPart { entries, next: next.map(Into::into), last_stamp: Stamp(last_stamp) })
    }
}
