package naming

import "testing"

func TestVariablesFromFileWithCRLF(t *testing.T) {
	t.Parallel()
	variables := map[string]string{"PYRO_NS_HOST": "n1\r", "PYRO_NS_PORT": "9190\r"}
	if env, err := readEnvironment(func(name string) string { return variables[name] }); env.host != "n1" || env.port != 9190 || err != nil {
		t.Errorf("got %+v, %v; want n1 and 9190", env, err)
	}
}
