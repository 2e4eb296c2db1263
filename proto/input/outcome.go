package input

// FinishedState translates the outcome of a run into the state in which such a run ends a timer. It returns any other word
// as it is.
func FinishedState(word string) string {
	switch word {
	case "succeeded":
		return "fired"
	case "failed":
		return "dead"
	}
	return word
}
