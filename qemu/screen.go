package qemu

import "context"

// Screenshot writes the screen of a machine with Firmware into a PNG file, whose path is absolute.
func (m *Machine) Screenshot(ctx context.Context, file string) error {
	r, err := m.current("take a screenshot")
	if err == nil {
		_, err = r.qmp.do(ctx, "screendump", map[string]string{"filename": file, "format": "png"})
	}
	return err
}
