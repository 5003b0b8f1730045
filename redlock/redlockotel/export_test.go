package redlockotel

// CallErrorTypes returns all values that error.type can have for a failed call.
func CallErrorTypes() []string {
	names := []string{canceled, other}
	for _, kind := range errorTypes {
		names = append(names, kind.name)
	}
	return names
}
