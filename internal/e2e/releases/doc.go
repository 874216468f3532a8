// Package releases lists and builds the releases, and tests that what each has stored opens whole today.
//
// testdata has two files for each release, both made by testdata/make.py: an archive of what the
// release had stored when it was killed, and the answers that it gave about that.  Today's program
// has to give the same answers, to which it may add keys.
package releases
