package prepare

import (
	"strings"
	"testing"
)

func TestUnmetRules(t *testing.T) {
	for policy, want := range map[string]int{
		"validate_password.length=30 validate_password.special_char_count=1":  0,
		"validate_password.length=32 validate_password.special_char_count=2":  2,
		"validate_password.policy=LOW validate_password.special_char_count=2": 0,
		"validate_password_policy=LOW validate_password_length=31":            1,
		"simple_password_check_letters_same_case=2":                           1,
	} {
		variables := map[string]string{}
		for rule := range strings.FieldsSeq(policy) {
			name, value, _ := strings.Cut(rule, "=")
			variables[name] = value
		}
		if unmet := unmetRules(variables, NewPassword("secret")); len(unmet) != want {
			t.Errorf("%s: %q", policy, unmet)
		}
	}
}
