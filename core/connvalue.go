package core

import "context"

// SetConnValue attaches a value to the client's connection, within
// [DaemonOptions.ValidateHandshake].  Elsewhere it does nothing.
func SetConnValue(ctx context.Context, value any) {
	call, ok := ctx.Value(servedCallKey{}).(*servedCall)
	if !ok || !call.handshake {
		return
	}
	call.mu.Lock()
	defer call.mu.Unlock()
	if !call.answered {
		call.conn.value = value
	}
}

// ConnValue returns the value that [SetConnValue] attached to the connection of the served call
// that ctx belongs to, or nil.
func ConnValue(ctx context.Context) any {
	if call, ok := ctx.Value(servedCallKey{}).(*servedCall); ok {
		return call.conn.value
	}
	return nil
}
