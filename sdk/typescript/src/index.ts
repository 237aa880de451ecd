/** The Kanjo SDK. Start with {@link Kanjo.connect}. */

export type { Account, AccountOptions } from "./account.js";
export type * from "./arguments.js";
export { type PasskeySignature, verifyAssertion } from "./assertion.js";
export { closingAction, dueAccruals, trialBalanceDigest } from "./books.js";
export { accessOf, keysOf, parseAccess } from "./builder.js";
export type { TransactionBuilder } from "./builder.js";
export { type Balance, type ConnectOptions, Kanjo } from "./client.js";
export { type Codec, stringify } from "./codec.js";
export { type BytesInput, type ContractCall, decodeRevert, type Hex, type Revert } from "./contract.js";
export {
  ApiError,
  FailedError,
  InvalidArgumentError,
  KanjoError,
  LedgerRestoredError,
  OutcomeUnknownError,
  ProofError,
  RefusedError,
  RevertedError,
  UnreachableError,
  UnsupportedGenesisError,
  WebhookError,
} from "./errors.js";
export { bridgeId, tokenAddress, userId, walletAddress, walletId, walletOfAddress } from "./ids.js";
export { Key, type Signer } from "./key.js";
export * as ledger from "./ledger.js";
export { type AmountInput, Money, Token, type TokenInput } from "./money.js";
export { Passkey, PasskeyError } from "./passkey.js";
export type { Period } from "./period.js";
export { provenPostings } from "./proof/effects.js";
export type { Fact } from "./proof/facts.js";
export { chainId, headerHash, subBlockHash, type VerifiedHeader } from "./proof/light-client.js";
export { addressKey, balanceKey, guardiansKey, idKey, locate, tokenKey } from "./proof/row-key.js";
export { recordHash, spentHash } from "./proof/rows.js";
export { type Balances, bookedBalance, isBooked, type JournalLine, type VerifiedStatement } from "./proof/statement.js";
export type { TrustReport } from "./proof/trust.js";
export { type TrustPolicy, type Verified, verifyProof } from "./proof/verify.js";
export type { ClientTrust } from "./prover.js";
export type { AccountFilter, EventOptions, ExternalId, Paging, PaymentFilter, StatementOptions } from "./reader.js";
export type { AccrualQuery, TrialBalanceOptions } from "./reader.js";
export { type Session, SignIn } from "./session.js";
export { type Receipt, SignedTransaction } from "./transaction.js";
export { verifyWebhook } from "./webhook.js";
export { type Cosigned, OrderReturnedError, type Waiting, Zone, type ZonePayment } from "./zone.js";
