// Reads every block of a ledger with go-ethereum's client, as a deposit scanner does, and fails if
// the client refuses an answer or two answers disagree. The argument is the JSON-RPC URL.
package main

import (
	"context"
	"fmt"
	"log"
	"math/big"
	"os"
	"strings"

	ethereum "github.com/ethereum/go-ethereum"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/ethclient"
	"github.com/ethereum/go-ethereum/rpc"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func check(holds bool, what string, number uint64) {
	if !holds {
		log.Fatalf("block %d: %s", number, what)
	}
}

func main() {
	ctx := context.Background()
	client := must(ethclient.Dial(os.Args[1]))
	signer := types.LatestSignerForChainID(must(client.ChainID(ctx)))
	empty, signed := 0, 0
	for number := range must(client.BlockNumber(ctx)) + 1 {
		height := new(big.Int).SetUint64(number)
		transactions := must(client.BlockByNumber(ctx, height)).Transactions()
		id := rpc.BlockNumberOrHashWithNumber(rpc.BlockNumber(number))
		receipts := must(client.BlockReceipts(ctx, id))
		check(len(receipts) == len(transactions), "each transaction has a receipt", number)
		if len(receipts) == 0 {
			empty++
		}
		logs := 0
		for at, receipt := range receipts {
			hash, index := receipt.BlockHash, receipt.TransactionIndex
			count := must(client.TransactionCount(ctx, hash))
			check(int(count) == len(receipts), "the count is that of the list", number)
			transaction := must(client.TransactionInBlock(ctx, hash, index))
			check(transaction.Hash() == transactions[at].Hash(), "the index finds it", number)
			sender := must(client.TransactionSender(ctx, transaction, hash, index))
			must(client.TransactionReceipt(ctx, receipt.TxHash))
			logs += len(receipt.Logs)
			if _, r, _ := transaction.RawSignatureValues(); r.Sign() != 0 {
				check(transaction.Hash() == receipt.TxHash, "a signed one has its hash", number)
				recovered := must(signer.Sender(transaction))
				check(recovered == sender, "the signature is the sender's", number)
				signed++
			}
		}
		filter := ethereum.FilterQuery{FromBlock: height, ToBlock: height}
		found := must(client.FilterLogs(ctx, filter))
		check(len(found) == logs, "the logs are those of the receipts", number)
	}
	socket := must(ethclient.Dial(strings.Replace(os.Args[1], "http", "ws", 1)))
	must(socket.SubscribeFilterLogs(ctx, ethereum.FilterQuery{}, make(chan types.Log))).Unsubscribe()
	must(socket.SubscribeNewHead(ctx, make(chan *types.Header))).Unsubscribe()
	if empty == 0 || signed == 0 {
		log.Fatal("the ledger must have an empty block and an Ethereum transaction")
	}
	fmt.Printf("read %d empty blocks and %d Ethereum transactions\n", empty, signed)
}
