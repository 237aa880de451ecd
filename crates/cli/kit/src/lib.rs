//! What every command needs: its context, the home directory, output, errors and submission.
//!
//! All binaries with `kanjo` subcommands build on this crate, so they share global options, error
//! codes and exit codes. It links neither the ledger nor the node.
//!
//! Each module imports only those listed before it:
//!
//! | module | contents |
//! |---|---|
//! | `allocator`, `error`, `parse`, `files`, `output` | errors, input and output |
//! | `interrupt`, `shutdown`, `external`, `process` | signals, other binaries, child processes |
//! | `secrets`, `connect`, `home`, `proven`, `trust` | credentials, keys, names, verified records |
//! | `progress`, `context` | the state of one invocation |
//! | `args`, `policy`, `describe` | ledger objects from text and as text |
//! | `draft`, `submit`, `dry_run`, `roles`, `keyring` | signing and submitting transactions |
//! | `approvals`, `governors`, `quorum` | actions that several users approve |
//! | `settings`, `server`, `sql` | options of servers, and the SQL server's supervisor |
//! | `credentials` | a server's credentials files and audit log |
//! | `stability` | the marks "stable" and "experimental" in `--help` |

pub mod allocator;
pub mod approvals;
pub mod args;
pub mod connect;
pub mod context;
pub mod credentials;
pub mod describe;
pub mod draft;
pub mod dry_run;
pub mod error;
pub mod external;
pub mod files;
pub mod governors;
pub mod home;
pub mod interrupt;
pub mod keyring;
pub mod output;
pub mod parse;
pub mod policy;
pub mod process;
pub mod progress;
pub mod proven;
pub mod quorum;
pub mod roles;
pub mod secrets;
pub mod server;
pub mod settings;
pub mod shutdown;
pub mod sql;
pub mod stability;
pub mod submit;
pub mod trust;
