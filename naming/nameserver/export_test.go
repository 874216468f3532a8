package nameserver

// For tests that need the client, which only the external test package can import.

const MaxPagedLists = maxPagedLists

func SetPageBytes(s *Server, n int) { s.pager.pageBytes = n }
