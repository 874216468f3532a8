// Package display formats values for people to read: numbers, errors, the names of nodes, the cells of
// CSV, and names inside the commands that a message suggests.
package display
