/** The shared components. */

export { Columns, Facts, Page, Panel, Stat } from "./layout";
export { PAYMENT_STATUSES, PaymentBadge, Timeline, useHoldAmounts, usePaymentNotes } from "./payments";
export { Empty, ErrorState, Loaded, Loading, useErrorText } from "./states";
export { type Column, DataTable, PagedTable, Pager, SlicedTable } from "./table";
export { Account, Amount, Height, Id, nameOf, routeOf, SafeText, Time, useName } from "./values";
export { BalanceAmount, PostingNotes, TokenSymbol, walletOf } from "./values";
export { type AnyProof, isForged, ProofDetails, ProofMark } from "./ProofMark";
