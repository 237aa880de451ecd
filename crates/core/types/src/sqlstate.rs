//! The mapping from result codes to SQLSTATE codes.

use crate::outcome::ResultCode;

impl ResultCode {
    /// Returns the five-character SQLSTATE: PostgreSQL's code if an equivalent exists, otherwise
    /// class `KJ` followed by the result code's number.
    #[must_use]
    pub fn sqlstate(self) -> String {
        let standard = match self {
            Self::Ok => "00000",
            Self::NotPermitted => "42501",
            Self::StateChanged
            | Self::DefinitionChanged
            | Self::RowChanged
            | Self::TableLocked
            | Self::NoSuchLease
            | Self::MembershipChanged => "40001",
            Self::WorkLimit | Self::RowTooLarge | Self::LimitExceeded => "54000",
            Self::QuotaExceeded => "53400",
            Self::BalanceOverflow
            | Self::SupplyOverflow
            | Self::OutOfRange
            | Self::ArithmeticOverflow => "22003",
            Self::NoSuchRelation => "42P01",
            Self::RelationExists => "42P07",
            Self::NotATable => "42809",
            Self::BadDefinition => "42P16",
            Self::RelationInUse => "2BP01",
            Self::RowExists | Self::NotUnique => "23505",
            Self::NullValue => "23502",
            Self::WrongType => "42804",
            Self::TextTooLong => "22001",
            Self::BadText => "22P02",
            Self::CheckFailed => "23514",
            Self::ForeignKeyViolation | Self::StillReferenced => "23503",
            Self::DivisionByZero => "22012",
            Self::KeyChanged | Self::NotComputable => "0A000",
            _ => return format!("KJ{:03}", self as u8),
        };
        standard.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sqlstates_have_five_characters_and_table_errors_use_postgresql_codes() {
        for code in ResultCode::ALL {
            let state = code.sqlstate();
            assert_eq!(state.len(), 5, "{code}");
            let is_table_error =
                (ResultCode::NoSuchRelation..=ResultCode::LimitExceeded).contains(code);
            assert!(!(is_table_error && state.starts_with("KJ")), "{code}");
        }
        assert_eq!(ResultCode::InsufficientFunds.sqlstate(), "KJ012");
    }
}
