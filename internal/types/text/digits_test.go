package text

import "testing"

func TestPreservesDigits(t *testing.T) {
	for number, want := range map[string]bool{
		"9007199254740992": true, "9007199254740993": false, "-9007199254740993": false, "9007199254740993.0": false,
		"1152921504606846976":  false, // exact as a float, but printed as 1152921504606847000
		"12345678901234567000": true, "100000000000000000000000": true, "1.50000000000000000000": true,
		"0.30000000000000004": true, "0.10000000000000001": true, "1.000000000000000056e-01": true,
		"1234567890123456.78": false, "1.000000000000000001": false, "0.00000000000000000000012": true,
	} {
		if f, err := Float([]byte(number), 64); err != nil || PreservesDigits([]byte(number), f) != want {
			t.Errorf("PreservesDigits(%s) = %t (parse error %v), want %t", number, !want, err, want)
		}
	}
}
