package conductor

import (
	"context"
	"errors"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// runAdmin checks the caller's permission, and has the leader run an administrative operation.
func (s *Service) runAdmin(ctx context.Context, action string, kind requestKind, arg any) (name string, answer []byte, err error) {
	return s.runAdminWith(ctx, action, kind, arg, operationArgs{})
}

func (s *Service) runAdminWith(ctx context.Context, action string, kind requestKind, arg any, o operationArgs) (name string, answer []byte, err error) {
	if name, _, _, err = s.objectFor(ctx, action, arg); err != nil {
		return "", nil, err
	}
	if answer, err = s.commandWith(ctx, kind, name, o); errors.Is(err, errEnded) {
		err = unknownObject(name)
	}
	return name, answer, asException(err)
}

func (s *Service) callSave(ctx context.Context, args []any) (any, error) {
	name, _, err := s.runAdmin(ctx, registerAction, requestSave, args[0])
	if err != nil {
		return nil, err
	}
	answer, err := s.callLeader(ctx, &leaderRequest{kind: requestStatus, object: name})
	return string(answer), asException(err)
}

func (s *Service) callSkip(ctx context.Context, args []any) (any, error) {
	_, method, err := s.runAdmin(ctx, registerAction, requestSkip, args[0])
	return string(method), err
}

func (s *Service) callSuspend(ctx context.Context, args []any) (any, error) {
	_, _, err := s.runAdmin(ctx, removeAction, requestSuspend, args[0])
	return nil, err
}

func (s *Service) callResume(ctx context.Context, args []any) (any, error) {
	name, _, err := s.runAdminWith(ctx, registerAction, requestResume, args[0], operationArgs{AllowEmpty: python.Truth(args[1])})
	if err != nil {
		return nil, err
	}
	text, _, err := s.awaitSync(ctx, name, nil, nil)
	if failure, ok := errors.AsType[*python.Exception](err); ok {
		// The class stays, since it decides whether the client tries another node.
		return nil, failure.Class.New("%s is resumed and stays so, but does not serve yet: %s", name, failure.Text())
	}
	return text, err
}

// callState needs the permission to register, since that already allows adding a member, which gets
// the state.
func (s *Service) callState(ctx context.Context, args []any) (any, error) {
	name, answer, err := s.runAdmin(ctx, registerAction, requestState, args[0])
	if err != nil || len(answer) == 0 {
		return nil, err
	}
	d := newReader(answer)
	through, lastError := d.Uint(), string(d.Bytes())
	data := d.Rest()
	if len(data) > 0 && recordKind(data[0]) == recordChainState { // no Pyro message begins with this byte
		return s.describeChain(name, data[1:], lastError, python.Truth(args[1]))
	}
	reply, err := pipeline.ParseReply(data)
	if err = errors.Join(d.Err(), err); err != nil {
		return nil, python.PyroError.New("the state of %s: %v", name, err)
	}
	state, _ := reply.Payload()
	calls := []any{}
	if lastError != "" {
		for e, err := range s.eventsOf(ctx, name, through+1) {
			if err != nil {
				return nil, asException(err)
			}
			if len(e.Data) > 0 && (recordKind(e.Data[0]) == recordCall || recordKind(e.Data[0]) == recordKeyedCall) {
				calls = append(calls, e.Data[1:])
			}
		}
	}
	return map[string]any{"state": state, "calls": calls, "trouble": lastError}, nil
}
