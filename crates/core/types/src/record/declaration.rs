//! The vocabulary in which tables are declared, and the macro that expands the declarations.

use super::{KeyVisibility, Record, Table};
use crate::contract::Address;
use crate::id::{BridgeId, IdFormat, TokenId, UserId, WalletId};
use crate::outcome::ResultCode;
use crate::protocol;

/// The properties of a table that do not depend on a row.
#[derive(Debug)]
pub struct TableDescriptor {
    /// The name in URLs and JSON, such as `wallet_states`.
    pub name: &'static str,
    /// What the key consists of, which determines how it is parsed and displayed.
    pub key_form: KeyForm,
    /// What messages call the rows, such as "scheduled payments".
    pub plural: &'static str,
    /// What messages call one row, with `{0}` and `{1}` for the parts of its key. Without it, they
    /// show the key in hexadecimal.
    pub row_text: Option<&'static str>,
    /// How the API reports a missing row.
    pub unknown: UnknownRow,
    /// The kinds of [`Record::subjects`], by which the rows can be listed.
    pub subject_kinds: &'static [SubjectKind],
    /// Whether a later version can add subjects. Otherwise only a row's first version is indexed.
    pub subjects_can_change: bool,
    /// Who may look up which keys.
    pub key_visibility: KeyVisibility,
    /// Whether finished rows leave the state.
    pub retirement: Retirement,
}

/// What a row key consists of. Any key can also be written as 64 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyForm {
    /// A user.
    User,
    /// A wallet.
    Wallet,
    /// A token.
    Token,
    /// An id with this text form.
    Item(IdFormat),
    /// A wallet and a token.
    Balance,
    /// A scope and a role.
    Authority,
    /// A token and the target of a freeze.
    Freeze,
    /// A digest of a transaction id and a token.
    Reversal,
    /// A user and a digest of an attribute's name.
    Attribute,
    /// The number of an epoch.
    Epoch,
    /// The number of a user-defined table or view.
    Relation,
    /// A user-defined table and a primary key.
    UserRow,
    /// A netting and the number of a member.
    NettingAccount,
    /// A user or a wallet.
    Label,
    /// A digest of a kind and an external id, and a namespace.
    ExternalId,
    /// A payment id.
    Payment,
    /// A digest of an EVM address.
    EvmAccount,
    /// A hash, which may be written with `0x`.
    EvmHash,
    /// Digests of an EVM address and a storage slot.
    EvmStorage,
    /// A bridge.
    Bridge,
    /// A bridge and a token.
    BridgeToken,
    /// A bridge, a direction and a sequence number.
    BridgeTransfer,
    /// Anything else, which has only the hexadecimal form.
    Opaque,
}

/// The error with which the API reports that a row does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnknownRow {
    /// The code and message of this result.
    Code(ResultCode),
    /// `unknown_wallet`, as from the endpoints for wallets.
    Wallet,
    /// `unknown_state`, as from the endpoints for balances.
    WalletState,
    /// The general `unknown_record`.
    Record,
}

/// Which rows of a table the ledger removes from its state once they are finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retirement {
    /// None.
    Never,
    /// Items. An item's id derives from the transaction that created it, so no later row can have
    /// its key.
    Item,
    /// Deleted rows, whose keys can be used again.
    DeletedRow,
}

/// A key of the secondary index: something whose rows a node can list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexSubject {
    /// A user.
    User(UserId),
    /// A wallet.
    Wallet(WalletId),
    /// A token.
    Token(TokenId),
    /// An EVM address.
    Address(Address),
    /// A bridge.
    Bridge(BridgeId),
    /// The actions that were not done at once: those on one token, or all.
    Proposals(Option<TokenId>),
    /// The whole table. It has a value only so that all subjects are declared alike.
    All(()),
}

/// The variant of an [`IndexSubject`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubjectKind {
    /// A user.
    User,
    /// A wallet.
    Wallet,
    /// A token.
    Token,
    /// An EVM address.
    Address,
    /// A bridge.
    Bridge,
    /// A list of proposed actions.
    Proposals,
    /// The whole table.
    All,
}

/// The record type of an auxiliary table.
pub trait AuxiliaryRecord: Into<Record> {
    /// The table that holds records of this type.
    const TABLE: Table;

    /// Returns the content of `record`, if it has this type.
    fn from_record(record: &Record) -> Option<&Self>;
}

impl Table {
    /// Returns the name in URLs and JSON, such as `wallet_states`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.descriptor().name
    }

    /// Returns the table with this [name](Self::name).
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|table| table.name() == name)
    }

    /// Returns the first protocol version that has this table.
    #[must_use]
    pub fn protocol(self) -> u8 {
        if self < Self::Origins { protocol::FIRST } else { protocol::SECOND }
    }

    /// Returns whether rows of this table can be retired.
    #[inline]
    #[must_use]
    pub fn retires_rows(self) -> bool {
        self.descriptor().retirement != Retirement::Never
    }

    /// Returns whether this table holds [items](Retirement::Item) that can be retired.
    #[inline]
    #[must_use]
    pub fn retires_items(self) -> bool {
        self.descriptor().retirement == Retirement::Item
    }
}

/// Defines [`Table`], [`Record`] and every function that distinguishes all their variants.
///
/// An entry starts with `Table = number, "name", RecordVariant(RecordType)`. All its properties are
/// required, in a fixed order. Those that are not listed here are fields of [`TableDescriptor`].
///
/// | property | value |
/// |---|---|
/// | `key` | `[a, b.c]` concatenates fields. A closure in parentheses computes any other key. |
/// | `subjects` | For each variant of [`IndexSubject`] that applies, an iterable of its values |
/// | `concerns`, `is_also_shown_to`, `is_finished` | The result of that method of [`Record`] |
///
/// The SDKs derive a concatenated key from the declaration, but need code for a computed one.
macro_rules! tables {
    (
        $(#[$table_attribute:meta])* pub enum Table;
        $(#[$record_attribute:meta])* pub enum Record;
        core {$(
            $(#[$core_doc:meta])*
            $core:ident = $core_number:tt, $core_name:tt,
            $core_variant:ident($core_type:ty) $core_body:tt
        )*}
        $(#[$transaction_doc:meta])* Transaction($transaction:ty);
        auxiliary {$(
            $(#[$doc:meta])*
            $table:ident = $number:tt, $name:tt, $variant:ident($type:ty) $body:tt
        )*}
    ) => {
        $(#[$table_attribute])*
        pub enum Table {
            $($(#[$core_doc])* $core = $core_number,)*
            $($(#[$doc])* $table = $number,)*
        }

        /// A table that is not auxiliary: the ledger keeps its rows in a compact form of their own.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum CoreTable {
            $($(#[$core_doc])* $core,)*
        }

        $(#[$record_attribute])*
        pub enum Record {
            $(#[doc = concat!("A row of `", $core_name, "`.")] $core_variant($core_type),)*
            $(#[$transaction_doc])* Transaction($transaction),
            $(#[doc = concat!("A row of `", $name, "`.")] $variant(Box<$type>),)*
        }

        // A derived `clone` is marked `#[inline]`, so every codegen unit would compile a copy.
        impl Clone for Record {
            fn clone(&self) -> Self {
                match self {
                    $(Self::$core_variant(record) => Self::$core_variant(record.clone()),)*
                    Self::Transaction(record) => Self::Transaction(record.clone()),
                    $(Self::$variant(record) => Self::$variant(record.clone()),)*
                }
            }
        }

        const _: () = assert!(Table::ALL.len() <= super::TABLES_MAX);

        impl Table {
            /// Every table, in the order of the state root.
            pub const ALL: [Self; [$($core_number,)* $($number),*].len()] =
                [$(Self::$core,)* $(Self::$table),*];

            /// The auxiliary tables, which store whole records, in the order of the state root.
            pub const AUXILIARY: [Self; [$($number),*].len()] = [$(Self::$table),*];

            /// Returns which core table this is, or `None` for an auxiliary table.
            #[inline]
            #[must_use]
            pub fn as_core(self) -> Option<CoreTable> {
                match self {
                    $(Self::$core => Some(CoreTable::$core),)*
                    $(Self::$table)|* => None,
                }
            }
        }

        impl Record {
            /// Returns the version and hash links, if this is an auxiliary record.
            #[must_use]
            pub fn links(&self) -> Option<&Links> {
                match self {
                    $(Self::$variant(record) => Some(&record.links),)*
                    $(Self::$core_variant(_))|* | Self::Transaction(_) => None,
                }
            }

            /// Returns a mutable reference to [`Record::links`].
            pub fn links_mut(&mut self) -> Option<&mut Links> {
                match self {
                    $(Self::$variant(record) => Some(&mut record.links),)*
                    $(Self::$core_variant(_))|* | Self::Transaction(_) => None,
                }
            }

            /// Returns the version number, or 0 for a transaction, which is not versioned.
            #[must_use]
            pub fn version(&self) -> u64 {
                match self {
                    $(Self::$core_variant(record) => record.version,)*
                    $(Self::$variant(record) => record.links.version,)*
                    Self::Transaction(_) => 0,
                }
            }

            /// Returns the hash of the previous version, or zero if there is none.
            #[must_use]
            pub fn previous(&self) -> Hash {
                match self {
                    $(Self::$core_variant(record) => record.previous,)*
                    $(Self::$variant(record) => record.links.previous,)*
                    Self::Transaction(_) => Hash::ZERO,
                }
            }

            /// Returns the record hash of the transaction that created this record, or zero for a
            /// transaction.
            #[must_use]
            pub fn transaction(&self) -> Hash {
                match self {
                    $(Self::$core_variant(record) => record.transaction,)*
                    $(Self::$variant(record) => record.links.transaction,)*
                    Self::Transaction(_) => Hash::ZERO,
                }
            }
        }

        $(
            impl From<$type> for Record {
                fn from(record: $type) -> Self {
                    Self::$variant(Box::new(record))
                }
            }

            impl AuxiliaryRecord for $type {
                const TABLE: Table = Table::$table;

                #[inline]
                fn from_record(record: &Record) -> Option<&Self> {
                    if let Record::$variant(record) = record { Some(record) } else { None }
                }
            }
        )*

        tables!(@properties
            $($core $core_name $core_variant $core_body)* $($table $name $variant $body)*
        );
    };

    (@properties $($table:ident $name:tt $variant:ident {
        key: $key:tt,
        key_form: $key_form:expr,
        plural: $plural:expr,
        row_text: $row_text:expr,
        unknown: $unknown:expr,
        subjects: |$subjects_row:tt| { $($kind:ident: $subjects:expr),* $(,)? },
        subjects_can_change: $subjects_can_change:expr,
        key_visibility: $key_visibility:expr,
        concerns: |$concerns_row:tt, $concerns_who:tt| $concerns:expr,
        is_also_shown_to: |$shown_row:tt, $shown_who:tt| $is_shown:expr,
        retirement: $retirement:expr,
        is_finished: |$finished_row:tt| $is_finished:expr,
    })*) => {
        impl Table {
            /// Returns the table's properties.
            #[inline]
            #[must_use]
            pub fn descriptor(self) -> &'static TableDescriptor {
                match self {$(
                    Self::$table => &TableDescriptor {
                        name: $name,
                        key_form: $key_form,
                        plural: $plural,
                        row_text: $row_text,
                        unknown: $unknown,
                        subject_kinds: &[$(SubjectKind::$kind),*],
                        subjects_can_change: $subjects_can_change,
                        key_visibility: $key_visibility,
                        retirement: $retirement,
                    },
                )*}
            }
        }

        impl Record {
            /// Returns the table of the row, or `None` for a transaction, which belongs to its
            /// block's tree and not to the state.
            #[must_use]
            pub fn table(&self) -> Option<Table> {
                match self {
                    $(Self::$variant(_) => Some(Table::$table),)*
                    Self::Transaction(_) => None,
                }
            }

            /// Returns the table and key of the row, or `None` for a transaction.
            #[must_use]
            pub fn table_and_key(&self) -> Option<(Table, RowKey)> {
                match self {
                    $(Self::$variant(row) => Some((Table::$table, tables!(@key row $key))),)*
                    Self::Transaction(_) => None,
                }
            }

            /// Returns the subjects under which a node lists the row. They may repeat.
            #[must_use]
            pub fn subjects(&self) -> Vec<IndexSubject> {
                let mut all = Vec::new();
                match self {
                    $(Self::$variant($subjects_row) => {
                        $(all.extend($subjects.into_iter().map(IndexSubject::$kind));)*
                    })*
                    Self::Transaction(_) => {}
                }
                all
            }

            /// Returns whether this version concerns `audience`, which may then read it and know of
            /// the transaction that wrote it. For a row of a user table, its grants decide instead.
            #[must_use]
            pub fn concerns(&self, audience: &impl Audience) -> bool {
                match (self, audience) {
                    $((Self::$variant($concerns_row), $concerns_who) => $concerns,)*
                    (Self::Transaction(_), _) => false,
                }
            }

            /// Returns whether `audience` may read this version even if it is not concerned. That
            /// gives no right to know of the transaction that wrote it.
            #[must_use]
            pub fn is_also_shown_to(&self, audience: &impl Audience) -> bool {
                match (self, audience) {
                    $((Self::$variant($shown_row), $shown_who) => $is_shown,)*
                    (Self::Transaction(_), _) => false,
                }
            }

            /// Returns whether this is the last version that an item can have, or a deleted row of
            /// a user table, and no rule or proof needs it in the state.
            #[must_use]
            pub fn is_finished(&self) -> bool {
                match self {
                    $(Self::$variant($finished_row) => $is_finished,)*
                    Self::Transaction(_) => false,
                }
            }
        }
    };

    (@key $row:ident [$($($field:ident).+),+]) => {
        RowKey::padded([$($row$(.$field)+.key_bytes().as_ref()),+])
    };

    (@key $row:ident (|$it:ident| $key:expr)) => {{
        let $it = $row;
        $key
    }};
}

pub(super) use tables;
