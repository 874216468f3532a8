package fsm

// codeJobsHeader begins a command of format 8 about a cursor.  n is the number of fields that follow.
func codeJobsHeader(c coder, cmd *Command, n int) {
	if cmd.Cursor == nil {
		cmd.Cursor = &Cursor{}
	}
	codeHeader(c, cmd, 3+n)
	c.str(&cmd.Name)
	c.str(&cmd.Cursor.Name)
	c.uint(&cmd.Cursor.Created)
}

func codeDelayedEvent(c coder, e *NewEvent) {
	c.fields(4)
	c.str(&e.ID)
	c.str(&e.Key)
	c.bytes(&e.Data)
	c.int((*int64)(&e.Delay))
}

func codeJobFailure(c coder, f *Failure) {
	c.fields(5)
	c.uint(&f.Number)
	codeInt(c, &f.Attempts)
	c.bool(&f.Retry)
	c.int((*int64)(&f.Delay))
	c.bool(&f.Running)
}

func codeLetter(c coder, l *Letter) {
	c.fields(7)
	c.str(&l.ID)
	c.str(&l.Topic)
	c.str(&l.Group)
	c.uint(&l.Number)
	c.int(&l.Time)
	codeInt(c, &l.Attempts)
	c.str(&l.Error)
}

func codeRequeue(c coder, r *Requeue) {
	c.fields(3)
	c.uint(&r.Letter)
	c.uint(&r.Number)
	c.bool(&r.Plain)
}
