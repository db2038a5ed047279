package simulation

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/anishathalye/porcupine"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
)

// registerHerd is the herd whose memory quota serves as a register.
const registerHerd = "register"

type registerAccess struct {
	write bool
	value int64
}

func (w *workload) startRegisterUsers() {
	for client := range 3 {
		api := w.dialAsOperator()
		w.repeat(4*time.Second, func(ctx context.Context, r *rand.Rand) error { return w.useRegister(ctx, r, api, client) })
	}
}

func (w *workload) useRegister(ctx context.Context, r *rand.Rand, api *apiclient.Client, client int) (err error) {
	herds, began := v1.NewHerdServiceClient(api), time.Now()
	access := registerAccess{write: r.IntN(2) == 0}
	if access.write {
		defer w.timeWrite(ctx)()
		access.value = 1 + r.Int64N(1<<40)
		_, err = call(ctx, herds.Put, &v1.PutHerdRequest{Herd: &v1.Herd{Name: registerHerd, Quota: &v1.Resources{Memory: access.value}}})
	} else {
		var h *v1.Herd
		h, err = call(ctx, herds.Get, &v1.GetHerdRequest{Name: registerHerd})
		access.value = h.GetQuota().GetMemory()
	}
	if err != nil {
		return err
	}
	w.event("client %d: register %+v, after %v", client, access, time.Since(began))
	op := porcupine.Operation{ClientId: client, Input: access, Call: began.UnixNano(), Return: time.Now().UnixNano()}
	w.record(func() { w.operations = append(w.operations, op) })
	return nil
}

func (w *workload) checkLinearizable() {
	w.must(w.useRegister(w.t.Context(), w.random, w.api, 0))
	register := porcupine.Model{
		Init: func() any { return int64(0) },
		Step: func(state, input, _ any) (bool, any) {
			access := input.(registerAccess)
			return access.write || access.value == state, access.value
		},
	}
	if !porcupine.CheckOperations(register, w.operations) {
		w.violation("the history of the register is not linearizable")
	}
}
