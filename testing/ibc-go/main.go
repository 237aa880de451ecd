// Command ibc-go computes commitments and paths with ibc-go's own functions.
//
// It reads a JSON array of packets from standard input and writes one object for each, whose values
// are hexadecimal. testing/zones/tests/it/zone_ibc_go.rs compares them with Kanjo's.
package main

import (
	"encoding/hex"
	"encoding/json"
	"log"
	"os"

	channel "github.com/cosmos/ibc-go/v10/modules/core/04-channel/v2/types"
	host "github.com/cosmos/ibc-go/v10/modules/core/24-host/v2"
)

type hexBytes []byte

func (b *hexBytes) UnmarshalText(text []byte) (err error) {
	*b, err = hex.DecodeString(string(text))
	return err
}

func (b hexBytes) MarshalText() ([]byte, error) {
	return []byte(hex.EncodeToString(b)), nil
}

type input struct {
	Sequence          uint64 `json:"sequence"`
	SourceClient      string `json:"source_client"`
	DestinationClient string `json:"destination_client"`
	Timeout           uint64 `json:"timeout_s"`
	Payload           struct {
		SourcePort      string   `json:"source_port"`
		DestinationPort string   `json:"destination_port"`
		Version         string   `json:"version"`
		Encoding        string   `json:"encoding"`
		Value           hexBytes `json:"value"`
	} `json:"payload"`
	// Absent for the universal error acknowledgement.
	Acknowledgement hexBytes `json:"acknowledgement"`
}

func compute(in input) map[string]hexBytes {
	p := in.Payload
	payload := channel.NewPayload(p.SourcePort, p.DestinationPort, p.Version, p.Encoding, p.Value)
	packet := channel.NewPacket(in.Sequence, in.SourceClient, in.DestinationClient, in.Timeout, payload)
	if err := packet.ValidateBasic(); err != nil {
		log.Fatalf("ibc-go refuses packet %d: %v", in.Sequence, err)
	}
	if in.Acknowledgement == nil {
		in.Acknowledgement = channel.ErrorAcknowledgement[:]
	}
	acknowledgement := channel.NewAcknowledgement(in.Acknowledgement)
	if err := acknowledgement.Validate(); err != nil {
		log.Fatalf("ibc-go refuses the acknowledgement of packet %d: %v", in.Sequence, err)
	}
	return map[string]hexBytes{
		"commitment":                 channel.CommitPacket(packet),
		"commitment_path":            host.PacketCommitmentKey(in.SourceClient, in.Sequence),
		"receipt_path":               host.PacketReceiptKey(in.DestinationClient, in.Sequence),
		"acknowledgement_path":       host.PacketAcknowledgementKey(in.DestinationClient, in.Sequence),
		"acknowledgement_commitment": channel.CommitAcknowledgement(acknowledgement),
	}
}

func main() {
	var inputs []input
	if err := json.NewDecoder(os.Stdin).Decode(&inputs); err != nil {
		log.Fatal(err)
	}
	var outputs []map[string]hexBytes
	for _, in := range inputs {
		outputs = append(outputs, compute(in))
	}
	if err := json.NewEncoder(os.Stdout).Encode(outputs); err != nil {
		log.Fatal(err)
	}
}
