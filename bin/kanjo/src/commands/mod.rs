//! The subcommands, one module each.

pub(crate) mod accounts;
pub(crate) mod governance;
pub(crate) mod inspect;
mod listing;
pub(crate) mod money;
mod netting;
pub(crate) mod operate;

pub use self::accounts::wallet::{WalletCommand, history_table, wallet};
pub use accounts::attribute::{AttributeCommand, attribute};
pub use accounts::key::{KeyCommand, key};
pub use accounts::recovery::{RecoveryCommand, recovery};
pub use accounts::user::{UserCommand, user};
pub use governance::claim::{ClaimCommand, claim};
pub use governance::freeze::{FreezeArgs, UnfreezeArgs, freeze, unfreeze};
pub use governance::proposal::{ActionCommand, action};
pub use governance::reverse::{ReverseArgs, reverse};
pub use inspect::block::{BlockCommand, block};
pub use inspect::proof::{ProofCommand, proof, read_genesis};
pub use inspect::status::{GenesisArgs, genesis, status};
pub use inspect::tx::{TxCommand, tx};
pub use inspect::verify::{VerifyArgs, verify};
pub use money::bundle::{BundleCommand, bundle};
pub use money::interest::{InterestCommand, interest};
pub use money::pay::{PayArgs, pay};
pub use money::pending::{PendingCommand, pending};
pub use money::schedule::{ScheduleCommand, schedule};
pub use money::terms::{TermsCommand, terms};
pub use money::token::{TokenCommand, parse_amount, token};
pub use netting::terminal::{TerminalCommand, terminal};
pub use netting::{NettingCommand, netting};
pub use operate::archive::{ArchiveArgs, archive};
pub use operate::cluster::{ClusterCommand, ClusterPlan, cluster, measure, wait_ready};
pub use operate::dev::{DevArgs, dev};
pub use operate::gateway::{GatewayArgs, gateway};
pub use operate::init::{GenesisPlan, InitArgs, init, vsm_and_jpy};
pub use operate::node::{NodeArgs, node};
