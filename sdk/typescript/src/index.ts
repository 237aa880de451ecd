/** The Kanjo SDK. Start with {@link Kanjo.connect}. */

export type { Account, AccountOptions } from "./account.js";
export type * from "./arguments.js";
export type { TransactionBuilder } from "./builder.js";
export { type Balance, type ConnectOptions, Kanjo } from "./client.js";
export { stringify } from "./codec.js";
export {
  ApiError,
  FailedError,
  InvalidArgumentError,
  KanjoError,
  OutcomeUnknownError,
  ProofError,
  RefusedError,
  UnreachableError,
  WebhookError,
} from "./errors.js";
export { userId, walletId } from "./ids.js";
export { Key, type Signer } from "./key.js";
export type * as ledger from "./ledger.js";
export { type AmountInput, Money, Token, type TokenInput } from "./money.js";
export type { Period } from "./period.js";
export type { Fact } from "./proof/facts.js";
export type { VerifiedHeader } from "./proof/light-client.js";
export type { Balances, JournalLine, VerifiedStatement } from "./proof/statement.js";
export type { TrustReport } from "./proof/trust.js";
export { type TrustPolicy, type Verified, verifyProof } from "./proof/verify.js";
export type { ClientTrust } from "./prover.js";
export type { AccountFilter, EventOptions, ExternalId, Paging, StatementOptions } from "./reader.js";
export { type Receipt, SignedTransaction } from "./transaction.js";
export { verifyWebhook } from "./webhook.js";
