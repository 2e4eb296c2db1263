package carillonv1

// MayScan reports whether the answer to a request may take a look at every timer of a namespace. Among many millions of
// timers that takes minutes, so silence does not mean that the node hangs.
func MayScan(request any) bool {
	switch r := request.(type) {
	case *CountRequest, *ForecastRequest, *JobRequest:
		return true
	case *ListRequest:
		return r.GetSort() == Sort_SORT_DUE
	}
	return false
}
