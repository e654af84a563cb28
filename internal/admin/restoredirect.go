package admin

import (
	"context"
	"encoding/json"
	"fmt"
)

// AnswerRestore answers a PlanRestore or a RestoreServer as a node does, but without HTTP. It stores
// the response in answer. FailureOf describes the error.
func AnswerRestore(ctx context.Context, r Restore, request, answer any) error {
	s := &Server{cfg: Config{Restore: r}}
	var do action
	switch request.(type) {
	case PlanRestore:
		do = s.planRestore
	case RestoreServer:
		do = s.restore
	default:
		return fmt.Errorf("this is a bug in kingbus: %T is no request of a restore", request)
	}
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	result, _, err := do(ctx, nil, body)
	if err != nil {
		return err
	}
	if body, err = json.Marshal(result); err != nil {
		return err
	}
	return json.Unmarshal(body, answer)
}
