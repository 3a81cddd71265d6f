//go:build linux

package oddstacks_test

// command is a row of the table.
type command struct {
	// script runs as in the project of the stack.
	script string
	// writes is put into the stack's data before the script runs, unless it is empty.
	writes string
	// needsStandby makes the script wait for the standby, if the stack asks for one.
	needsStandby bool
	// cells has what is expected of some stacks, and others what is expected of the rest.
	cells  cells
	others cell
}

// cells has the cells of a row by the name of the stack.
type cells map[string]cell

func (c command) cellOf(st *stack) cell {
	if own, isListed := c.cells[st.name]; isListed {
		return own
	}
	return c.others
}

// cell is what a command must do to a stack.
type cell struct {
	status int
	// says is a regular expression for the output. It may have $STACK, $VOLUME and $NEIGHBOR, and its dots match line breaks.
	says string
	// changes are all effects on the state of the stack. The rest of the state must stay as it is.
	changes []change
}

func ok(says string, changes ...change) cell { return cell{0, says, changes} }

// refused is for a command that names the cause, and changes nothing.
func refused(says string) cell { return cell{1, says, nil} }

func exits(status int, says string, changes ...change) cell { return cell{status, says, changes} }
