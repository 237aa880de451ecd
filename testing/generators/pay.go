// Pays through a Wallets Manager and at a node, with the clients that oapi-codegen generates.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"

	"kanjo/generators/node"
	"kanjo/generators/wallets"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func authorize(_ context.Context, request *http.Request) error {
	request.Header.Set("Authorization", "Bearer "+os.Getenv("WALLETS_KEY"))
	return nil
}

func main() {
	ctx := context.Background()
	manager := must(wallets.NewClientWithResponses(os.Getenv("WALLETS"), wallets.WithRequestEditorFn(authorize)))
	pay := func(key string) *wallets.CreatePaymentResponse {
		order := "order-go"
		payment := wallets.NewPayment{From: "alice", To: "shop", Token: "JPY", Amount: "12", ExternalId: &order}
		return must(manager.CreatePaymentWithResponse(ctx, &wallets.CreatePaymentParams{IdempotencyKey: &key}, payment))
	}
	paid := pay("go-1").JSON200
	fmt.Println(paid.Kind, paid.Amount, paid.Token)
	fmt.Println(pay("go-2").ApplicationproblemJSONDefault.Code)

	// A node takes only signed transactions. This one passes through the generated types.
	var signed node.SignedTransaction
	must(0, json.Unmarshal([]byte(os.Args[1]), &signed))
	client := must(node.NewClientWithResponses(os.Getenv("KANJO_NODE")))
	fmt.Println(must(client.SubmitTransactionWithResponse(ctx, signed)).StatusCode())
}
