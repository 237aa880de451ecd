//! The suffixes with which the names of columns say what those hold.

/// The suffix of a column whose name would mislead without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Suffix {
    /// `_minor`: an amount in a token's smallest units.
    Minor,
    /// `_minor` in a user's table, which may be converted by hand, as in `price_minor / 100`.
    UserMinor,
    /// `_hash`: the hash of a transaction's record.
    Hash,
    /// `_commitment`: a commitment to an amount.
    Commitment,
}

impl Suffix {
    /// Returns the suffix of a built-in column or parameter.
    #[must_use]
    pub fn of(name: &str) -> Option<Self> {
        match name {
            "transaction_hash" => Some(Self::Hash),
            "balance_commitment" => Some(Self::Commitment),
            _ => name.ends_with("_minor").then_some(Self::Minor),
        }
    }

    /// Returns the suffix of a column of a user's table.
    #[must_use]
    pub fn of_user_column(name: &str) -> Option<Self> {
        Self::Minor.stem(name).map(|_| Self::UserMinor)
    }

    /// Returns a name without this suffix, if it has it.
    #[must_use]
    pub fn stem(self, name: &str) -> Option<&str> {
        name.strip_suffix(match self {
            Self::Minor | Self::UserMinor => "_minor",
            Self::Hash => "_hash",
            Self::Commitment => "_commitment",
        })
    }

    /// Returns the hint for a name that was `written`, if that is `column` without this suffix.
    pub(crate) fn hint(self, column: &str, written: &str) -> Option<String> {
        self.stem(column).filter(|stem| *stem == written)?;
        Some(match self {
            Self::Minor => format!(
                "Use {column}, which is in smallest units, or kanjo.to_decimal(token, {column}) \
                 for the decimal amount."
            ),
            // Names in a user's table resolve as in PostgreSQL.
            Self::UserMinor => return None,
            Self::Hash => format!(
                "Use {column}, which equals transactions.hash. For the id, join transactions \
                 USING (height, position)."
            ),
            Self::Commitment => format!("Use {column}, which is a commitment and no amount."),
        })
    }
}
