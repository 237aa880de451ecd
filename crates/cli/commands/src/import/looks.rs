//! Ids that differ although they look the same: by a space at an end, or because one has `ä` and
//! the other `a` with a combining accent. An import refuses them, since it would otherwise create a
//! twin of a customer, or credit the wrong one.

use super::source::{Account, Source};
use super::table::Problems;
use kanjo_api::spreadsheet::trimmed;
use std::borrow::Cow;
use std::collections::HashMap;
use unicode_normalization::{UnicodeNormalization as _, is_nfc};

/// The accounts whose names are not in their plain form, by that form.
pub(super) struct Looks(HashMap<String, usize>);

fn plain(id: &str) -> Cow<'_, str> {
    let id = trimmed(id);
    if id.is_ascii() || is_nfc(id) { id.into() } else { id.nfc().collect() }
}

impl Looks {
    /// Collects them, and reports the names in the files that look like others there.
    pub(super) fn of(source: &Source, problems: &mut Problems) -> Self {
        let mut looks = Self(HashMap::new());
        for (index, account) in source.accounts.iter().enumerate() {
            let Cow::Owned(form) = plain(&account.name) else { continue };
            if let Some(other) = looks.alike(source, &account.name) {
                let place = problems.place(other.origin);
                let reason = format!("its accents are encoded otherwise than those of {place}");
                problems.add(account.origin, format!("{:?}: {reason}", account.name));
            }
            looks.0.insert(form, index);
        }
        looks
    }

    /// Returns an account whose name looks like `id`, but is another.
    pub(super) fn alike<'a>(&self, source: &'a Source, id: &str) -> Option<&'a Account> {
        let form = plain(id);
        let indexes = [source.names.get(&*form), self.0.get(&*form)].into_iter().flatten();
        indexes.filter_map(|index| source.accounts.get(*index)).find(|it| it.name != id)
    }
}
