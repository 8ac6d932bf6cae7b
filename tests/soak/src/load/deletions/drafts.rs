//! Erases families of forks by an attribute that only a deleted source may have. [`Draft`] says which streams must go.

use super::owner::Owner;
use crate::client::Request;
use crate::model::{Draft, fail};
use crate::violation::{Violation, ViolationKind};

/// It keeps no deleted streams.
pub(super) const BUCKET: &str = "/drafts";

impl Owner {
    /// Writes a family into a new folder, erases one owner, and checks every stream.
    pub(super) async fn erase_drafts(&mut self, folder: u32, family: &[Draft]) -> Result<(), Violation> {
        let path = |index: usize| format!("{BUCKET}/{folder}/{index}");

        for (index, draft) in family.iter().enumerate() {
            let attributes = draft.owner.map(|owner| ("Stream-Attributes", format!(r#"{{"owner":"{owner}"}}"#)));
            let source = draft.source.map(|source| ("Stream-Forked-From", path(source)));
            let headers = attributes.iter().chain(&source).map(|(name, value)| (*name, value.as_str()));
            let headers = Vec::from_iter(headers.chain([("Content-Type", "text/plain")]));

            let create = Request { method: "PUT", path: &path(index), headers: &headers, body: b"a draft" };
            let (_, is_clean) = self.caller.send(&create, &[200, 201]).await?;
            if !is_clean {
                // A late copy could create the stream again.
                return Ok(());
            }
        }
        for index in (0..family.len()).filter(|index| family[*index].is_deleted) {
            self.caller.send(&Request::new("DELETE", &path(index)), &[204, 404, 410]).await?;
        }

        let erased = Draft::ERASED;
        let erasure = format!("{BUCKET}/__ds/erasures?matching=true&within={folder}/&where=/owner={erased}&forks=true");
        self.caller.send(&Request::new("POST", &erasure), &[202]).await?;
        self.caller.turn();

        for (index, draft) in family.iter().enumerate() {
            let (response, _) = self.caller.send(&Request::new("HEAD", &path(index)), &[200, 404, 410]).await?;
            let is_gone = draft.is_deleted || draft.is_erased(family);
            if is_gone == (response.status == 200) {
                let kind = if is_gone { ViolationKind::Returned } else { ViolationKind::Lost };
                return fail(kind, format!("{} for {} after an erasure in {family:?}", response.status, path(index)));
            }
        }
        self.caller.shared.checked.count("erased_drafts");
        Ok(())
    }
}
