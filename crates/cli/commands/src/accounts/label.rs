//! Labels on the command line: an external id, a category and metadata.

use clap::Args;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::dim;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, operation_number, pick_signer, send_cosigned};
use kanjo_types::label::LabelTarget;
use kanjo_types::{Operation, Record, UserId};
use serde_json::json;
use std::collections::BTreeMap;

/// Options that label a user, a wallet or a payment.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Label (permanent: do not include personal data)")]
pub struct LabelArgs {
    /// An id from your own systems, such as a customer or order number. The signer can give it to
    /// only one user, one wallet and one payment.
    #[arg(long, value_name = "ID")]
    external_id: Option<String>,
    /// A category, such as 'merchant'. A trial balance is grouped by it.
    #[arg(long, value_name = "NAME")]
    category: Option<String>,
    /// A pair of metadata. Can be repeated, up to 16 times.
    #[arg(long, value_name = "KEY=VALUE")]
    metadata: Vec<String>,
}

/// Options of `kanjo user label` and `kanjo wallet label`.
#[derive(Debug, Args)]
pub struct RelabelArgs {
    /// The signer. Default: the user's sponsor, or else the user.
    #[arg(long = "as", value_name = "USER")]
    author: Option<String>,
    #[command(flatten)]
    label: LabelArgs,
    #[command(flatten)]
    sign: SignArgs,
}

impl LabelArgs {
    /// Returns whether an external id was given.
    pub fn has_external_id(&self) -> bool {
        self.external_id.is_some()
    }

    /// Returns the operation that labels `target`, unless no option was given.
    pub fn operation(&self, target: LabelTarget) -> CliResult<Option<Operation>> {
        let mut metadata = BTreeMap::new();
        for pair in &self.metadata {
            let (key, value) = pair
                .split_once('=')
                .ok_or_else(|| CliError::usage(format!("--metadata {pair}: write KEY=VALUE")))?;
            if metadata.insert(key.to_owned(), value.to_owned()).is_some() {
                return Err(CliError::usage(format!("--metadata names '{key}' twice")));
            }
        }
        let (external_id, category) = (self.external_id.clone(), self.category.clone());
        let is_given = external_id.is_some() || category.is_some() || !metadata.is_empty();
        Ok(is_given.then_some(Operation::Label { target, external_id, category, metadata }))
    }

    /// Appends the label, if any, of the payment at `position` in a transaction of `signers`.
    pub fn after_payment(
        &self,
        mut operations: Vec<Operation>,
        position: u32,
        signers: &[UserId],
    ) -> CliResult<Vec<Operation>> {
        let target = LabelTarget::Operation(operation_number(signers, position));
        operations.extend(self.operation(target)?);
        Ok(operations)
    }
}

/// Replaces the label of `target`, which is the user `owner` or one of its wallets.
pub fn relabel(
    ctx: &Context,
    session: &Session,
    target: LabelTarget,
    owner: UserId,
    args: &RelabelArgs,
) -> CliResult {
    let operation = args.label.operation(target)?;
    let operation =
        operation.ok_or_else(|| CliError::usage("pass --external-id, --category or --metadata"))?;
    let mut candidates = vec![owner];
    if let Record::User(user) = session.client.user(owner)?.current.record
        && user.sponsor != owner
    {
        // A customer's credential may not read its sponsor.
        candidates.splice(..0, session.client.user(user.sponsor).ok().map(|view| view.id));
    }
    let signer = pick_signer(ctx, session, &candidates, args.author.as_ref(), &args.sign)?;
    let sent = send_cosigned(ctx, session, &[signer], vec![operation], &args.sign)?;
    ctx.output(&json!({ "target": target, "namespace": signer, "sent": sent }), || {
        if matches!(sent, SendOutcome::Recorded { .. }) {
            say!("Labelled by {}.", session.user_label(signer));
        }
        say!("  {}", dim(&sent.summary()));
    })
}
