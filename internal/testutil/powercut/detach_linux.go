package main

import "syscall"

// detach lets the old disk live on for those that still have files open.
const detach = syscall.MNT_DETACH
