//! Personal attributes. Only a salted commitment is stored on the ledger; the custodian keeps the
//! value and salt, and can disclose them to open the commitment.

use crate::builder::BuildError;
use kanjo_types::money::attribute_commitment;
use kanjo_types::{Hash, Operation, UserId};
use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

/// The value and salt that open an attribute's commitment. Zeroized on drop.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AttributeOpening {
    /// Attribute name, such as `legal_name`.
    pub name: String,
    /// Attribute value.
    pub value: String,
    /// 32 random bytes, which prevent guessing the value from the commitment.
    pub salt: Hash,
}

impl std::fmt::Debug for AttributeOpening {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "AttributeOpening({}, …)", self.name)
    }
}

impl Drop for AttributeOpening {
    fn drop(&mut self) {
        self.value.zeroize();
        self.salt.0.zeroize();
    }
}

impl AttributeOpening {
    /// Creates an opening with a fresh random salt.
    ///
    /// # Errors
    /// [`BuildError::NoRandomness`] if the OS random number generator fails.
    pub fn generate(name: &str, value: &str) -> Result<Self, BuildError> {
        let mut salt = [0u8; 32];
        getrandom::fill(&mut salt).map_err(|error| BuildError::NoRandomness(error.to_string()))?;
        Ok(Self { name: name.to_owned(), value: value.to_owned(), salt: Hash(salt) })
    }

    /// Returns the commitment to store on the ledger.
    #[must_use]
    pub fn commitment(&self) -> Hash {
        attribute_commitment(&self.salt.0, &self.name, &self.value)
    }

    /// Returns the operation that records the commitment for `user`.
    #[must_use]
    pub fn operation(&self, user: UserId) -> Operation {
        Operation::SetAttribute { user, name: self.name.clone(), commitment: self.commitment() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_have_different_commitments_that_open() {
        let generate =
            || AttributeOpening::generate("legal_name", "Alice Example").expect("random");
        let (a, b) = (generate(), generate());
        assert_ne!(a.commitment(), b.commitment());
        let json = serde_json::to_string(&a).expect("json");
        let back: AttributeOpening = serde_json::from_str(&json).expect("json");
        assert_eq!(back.commitment(), a.commitment());
        let mut other = a.clone();
        other.value = "Alice Examplf".to_owned();
        assert_ne!(other.commitment(), a.commitment());
        assert!(!format!("{a:?}").contains("Example"));
    }
}
